/** 9P: reads, compared with those of a server in Go, and the cost of events. The same program loads both servers. */
import { fileURLToPath } from "node:url";
import { NinepClient, type RemoteFile } from "../../lib/backends/ninep/client.ts";
import { NinepBus } from "../../lib/backends/mod.ts";
import { OLLIE } from "../../tests/support/ollie.ts";
import { DENO_RUN, execute, type Row, runInterleaved } from "./measure.ts";
import { requirePrograms } from "./peers.ts";
import { readPeakMemoryMb } from "./process.ts";
import { LOAD_CORE, pinToCore, Server, startOllie } from "./server.ts";

const GO_SOURCE_DIRECTORY = fileURLToPath(new URL("go9p", import.meta.url));
const ENDLESS_FILE_SERVER = fileURLToPath(new URL("endless.ts", import.meta.url));

/** The Go programs use one thread, as Ollie does. */
const ONE_THREAD = { GOMAXPROCS: "1" };

/** Runs all benchmarks of 9P. */
export async function benchNinep(scratch: string): Promise<Row[]> {
  requirePrograms("go");
  await execute(["go", "build", "-C", GO_SOURCE_DIRECTORY, "-o", `${scratch}/`, "./..."]);
  return [
    ...await measureReads(scratch),
    ...await measureEvents(scratch),
    await measurePendingReads(scratch),
    await measureStalledReader(scratch),
  ];
}

function serve9p(socket: string, bus = "mem:"): Promise<Server> {
  return startOllie("serve9p", "--listen", `unix:${socket}`, bus);
}

/** Returns a function that runs the load, and returns the rate that it prints. */
function createLoadRunner(scratch: string, ...args: readonly string[]): () => Promise<number> {
  return async () => Number(await execute(pinToCore(LOAD_CORE, [`${scratch}/load`, ...args]), { env: ONE_THREAD }));
}

async function measureReads(scratch: string): Promise<Row[]> {
  const sockets = [`${scratch}/ours`, `${scratch}/theirs`];
  await using _ours = await Server.start([...DENO_RUN, "--allow-net", ENDLESS_FILE_SERVER, sockets[0]], "stdout");
  await using _theirs = await Server.start([`${scratch}/server`, sockets[1]], "stdout", ONE_THREAD);
  return await Array.fromAsync(["1", "32"], async (atOnce): Promise<Row> => {
    const [value, theirs] = await runInterleaved(
      5,
      ...sockets.map((socket) => createLoadRunner(scratch, "read", socket, atOnce, "1")),
    );
    return { label: `reads, ${atOnce} at a time`, unit: "/s", value, baseline: ["server in Go", theirs] };
  });
}

async function measureEvents(scratch: string): Promise<Row[]> {
  const socket = `${scratch}/events`;
  await using _ = await serve9p(socket);
  const [one, many] = await runInterleaved(
    3,
    createLoadRunner(scratch, "events", socket, "1", "1", "100000"),
    createLoadRunner(scratch, "events", socket, "100", "10", "50000"),
  );
  return [
    { label: "events from `pub` to one reader of `event`", unit: "/s", value: one },
    { label: "deliveries to 100 readers, 10 for each event", unit: "/s", value: many },
  ];
}

/**
 * Starts a server, and opens many fids, which wait in a read.
 *
 * @param stack receives the resources to close
 * @returns a function that publishes an event for one of the fids, and times its arrival in milliseconds
 */
async function prepareDelivery(
  stack: AsyncDisposableStack,
  socket: string,
  fids: number,
): Promise<(round: number) => Promise<number>> {
  stack.use(await serve9p(socket));
  const client = stack.use(await NinepClient.connect(`unix:${socket}`));
  const bus = stack.use(new NinepBus(`unix:${socket}`));
  const files: RemoteFile[] = [];
  for (let i = 0; i < fids; i++) {
    const file = await client.open("event", "readwrite");
    await file.write(new TextEncoder().encode(`waiting.${i}`));
    files.push(file);
  }
  const pendingReads = files.map((file) => file.read());
  for (const read of pendingReads) read.catch(() => {});
  await Promise.all(files.map((file) => file.read({ count: 0 })));
  return async (round) => {
    const index = (round * 7919) % fids;
    const startedAt = performance.now();
    const published = bus.publish(`waiting.${index}`, "x");
    await pendingReads[index];
    const milliseconds = performance.now() - startedAt;
    await published;
    pendingReads[index] = files[index].read();
    pendingReads[index].catch(() => {});
    await files[index].read({ count: 0 });
    return milliseconds;
  };
}

async function measurePendingReads(scratch: string): Promise<Row> {
  await using stack = new AsyncDisposableStack();
  // The server with many fids has also had more requests to compile its code for. So many rounds warm up both.
  const [value, few] = await runInterleaved(
    3000,
    await prepareDelivery(stack, `${scratch}/many`, 10_000),
    await prepareDelivery(stack, `${scratch}/few`, 10),
  );
  return { label: "one event among 10,000 waiting reads", unit: "ms", value, baseline: ["10 reads", few] };
}

/** Measures how much more memory the server needs for a reader that stops than for one that reads. */
async function measureStalledReader(scratch: string): Promise<Row> {
  const [value, keptUp] = await runInterleaved(
    3,
    () => measurePeakMemory(scratch, "stalls"),
    () => measurePeakMemory(scratch, "keeps up"),
  );
  return { label: "memory while a reader is 50 MB behind", unit: "MB", value, baseline: ["it keeps up", keptUp] };
}

/** Returns the peak memory of a new server in MB, after one reader has read 50 MB. */
async function measurePeakMemory(scratch: string, reader: "stalls" | "keeps up"): Promise<number> {
  const directory = Deno.makeTempDirSync({ dir: scratch });
  const [socket, bus, lines] = [`${directory}/socket`, `${directory}/bus`, `${directory}/lines`];
  await using server = await serve9p(socket, bus);
  await using client = await NinepClient.connect(`unix:${socket}`);
  const count = 50_000;
  const event = await client.open("event", "readwrite");
  await event.write(new TextEncoder().encode("n"));
  await event.read({ count: 0 });
  const line = `${"x".repeat(1023)}\n`;
  Deno.writeTextFileSync(lines, line.repeat(count));
  const published = execute(["sh", "-c", '"$@" < ' + lines, "-", ...OLLIE, "pub", "--lines", bus, "n"]);
  if (reader === "stalls") await published;
  for (let received = 0; received < count; received++) {
    const data = await event.read();
    if (data.length !== "n ".length + line.length) throw new Error(`a read brought ${data.length} bytes`);
  }
  await published;
  return readPeakMemoryMb(server.pid);
}
