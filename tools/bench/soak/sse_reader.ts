/**
 * A process that reads Server-Sent Events as an `EventSource` does: it reconnects with the last id. It prints lines of
 * JSON: `{"position":ID}` for an id without an event, `{"id":EVENT,"position":ID}` for each event, `{"gap":TEXT}`. Its
 * arguments are the URL, and perhaps the id after which it resumes.
 */

const [url, id] = Deno.args;
let lastId = id;
let retryMs = 1000;

/** Parses one block of a stream: the lines up to an empty one. */
function take(block: string): object | undefined {
  const fields: Record<string, string> = {};
  for (const line of block.split("\n")) {
    const colon = line.indexOf(":");
    if (colon > 0) fields[line.slice(0, colon)] = line.slice(colon + 1).replace(/^ /, "");
  }
  if (fields.retry !== undefined) retryMs = Number(fields.retry);
  if (fields.id !== undefined) lastId = fields.id;
  if (fields.data === undefined) return fields.id === undefined ? undefined : { position: lastId };
  if (fields.event === "__gap") return { gap: JSON.parse(fields.data).reason, position: lastId };
  if (fields.event === "__error") return { error: fields.data };
  return { id: JSON.parse(fields.data).at, position: lastId };
}

async function follow(): Promise<void> {
  const response = await fetch(url, { headers: lastId === undefined ? {} : { "last-event-id": lastId } });
  if (!response.ok || response.body === null) throw new Error(`${response.status}: ${await response.text()}`);
  let begun = "";
  for await (const chunk of response.body.pipeThrough(new TextDecoderStream())) {
    const blocks = (begun + chunk).split("\n\n");
    begun = blocks.pop() ?? "";
    const said = blocks.map(take).filter((line) => line !== undefined);
    if (said.length > 0) console.log(said.map((line) => JSON.stringify(line)).join("\n"));
  }
}

for (;;) {
  try {
    await follow();
  } catch (error) {
    console.error(error instanceof Error ? error.message : error);
  }
  await new Promise((resolve) => setTimeout(resolve, retryMs));
}
