/** Parses Server-Sent Events, without Ollie's own code. */

/** The fields in the lines up to an empty one, such as `id` and `data`. */
export type Block = Partial<Record<string, string>>;

/**
 * Yields the blocks that each chunk of a response completes.
 *
 * @throws {Error} If the request was refused, or the connection fails.
 */
export async function* readEventStream(response: Response): AsyncGenerator<Block[]> {
  if (!response.ok || response.body === null) throw new Error(`${response.status}: ${await response.text()}`);
  let partialBlock = "";
  for await (const chunk of response.body.pipeThrough(new TextDecoderStream())) {
    const blocks = (partialBlock + chunk).split("\n\n");
    partialBlock = blocks.pop() ?? "";
    yield blocks.map(parseBlock);
  }
}

function parseBlock(text: string): Block {
  const fields: Block = {};
  for (const line of text.split("\n")) {
    const colon = line.indexOf(":");
    if (colon > 0) fields[line.slice(0, colon)] = line.slice(colon + 1).replace(/^ /, "");
  }
  return fields;
}
