/** Compares a hub, which sends stored events as lines of JSON, with `ollie events -f json` on the same directory. */
import { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import { CLI, type Row, RUN, temporaryDirectory, thousands, timed } from "./measure.ts";
import { Server } from "./server.ts";

const EVENTS = 100_000;

/** Returns a row for the table of docs/benchmarks.md. */
export async function ndjson(): Promise<Row[]> {
  using directory = temporaryDirectory();
  {
    await using bus = new DirectoryBus(directory.path);
    for (let i = 0; i < EVENTS; i++) await bus.publish("sensor.temperature", `{"celsius":${i}}`);
  }
  await using hub = await Server.start(
    [...RUN, "--allow-net", CLI, "hub", "--listen", "127.0.0.1:0", directory.path],
    "stderr",
  );
  const url = `http://127.0.0.1:${hub.port}/sub/%3E?replay=all&until=now&format=ndjson`;
  const byHub = await timed(async () => {
    const { body } = await fetch(url);
    if (body === null) throw new Error("the hub sent nothing");
    await countLines(body);
  });
  const byCommand = await timed(async () => {
    const child = new Deno.Command(RUN[0], {
      args: [...RUN.slice(1), CLI, "events", "-f", "json", directory.path],
      stdout: "piped",
    }).spawn();
    await countLines(child.stdout);
    await child.status;
  });
  return [{
    what: `hub: ${thousands(EVENTS)} stored events as JSON on lines to one client`,
    target: "at least 0.5 × `ollie events -f json`",
    measured: `${(byCommand / byHub).toFixed(2)} × (${thousands(EVENTS / byHub * 1000)} events/s)`,
  }];
}

/** Reads a stream to its end. Throws if the stream lacks a line for an event. */
async function countLines(stream: ReadableStream<Uint8Array>): Promise<void> {
  let lines = 0;
  for await (const bytes of stream) for (const byte of bytes) if (byte === 10) lines++;
  if (lines !== EVENTS) throw new Error(`received ${lines} lines instead of ${EVENTS}`);
}
