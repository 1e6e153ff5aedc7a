/**
 * A process that reads Server-Sent Events as an `EventSource` does: it reconnects with the last id. It prints lines of
 * JSON: `{"position":ID}` for an id without an event, `{"id":EVENT,"position":ID}` for each event, `{"gap":TEXT}`. Its
 * arguments are the URL, and perhaps the id after which it resumes.
 */
import { type Block, readEventStream } from "./event_stream.ts";

const [url, id] = Deno.args;
let lastId = id;
let retryMs = 1000;

/** Applies one block of a stream, and returns the line to print. */
function applyBlock(fields: Block): object | undefined {
  if (fields.retry !== undefined) retryMs = Number(fields.retry);
  if (fields.id !== undefined) lastId = fields.id;
  if (fields.data === undefined) return undefined;
  if (fields.event === "__position") return { position: lastId };
  if (fields.event === "__gap") return { gap: JSON.parse(fields.data).reason, position: lastId };
  if (fields.event === "__error") return { error: fields.data };
  return { id: JSON.parse(fields.data).at, position: lastId };
}

async function readStream(): Promise<void> {
  const response = await fetch(url, { headers: lastId === undefined ? {} : { "last-event-id": lastId } });
  for await (const blocks of readEventStream(response)) {
    const records = blocks.map(applyBlock).filter((line) => line !== undefined);
    if (records.length > 0) console.log(records.map((line) => JSON.stringify(line)).join("\n"));
  }
}

for (;;) {
  try {
    await readStream();
  } catch (error) {
    console.error(error instanceof Error ? error.message : error);
  }
  await new Promise((resolve) => setTimeout(resolve, retryMs));
}
