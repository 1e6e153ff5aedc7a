/** Reads the output of a process by lines. */

/**
 * Reads a stream to its end.
 *
 * @param onLines receives the lines that a chunk has completed, perhaps none. Text after the last newline is not a line
 */
export async function readLines(
  stream: ReadableStream<Uint8Array>,
  onLines: (lines: readonly string[]) => unknown,
): Promise<void> {
  const decoder = new TextDecoder();
  let partialLine = "";
  for await (const chunk of stream) {
    const lines = (partialLine + decoder.decode(chunk, { stream: true })).split("\n");
    partialLine = lines.pop() ?? "";
    await onLines(lines);
  }
}
