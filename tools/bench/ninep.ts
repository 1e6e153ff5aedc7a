/** 9P: reads, compared with those of a server in Go, and the cost of events. The same program loads both servers. */
import { NinepClient, type RemoteFile } from "../../lib/backends/ninep/client.ts";
import { NinepBus } from "../../lib/ninep/mod.ts";
import { OLLIE } from "../../tests/support/ollie.ts";
import { execute, inTurn, median, type Row, RUN } from "./measure.ts";
import { need } from "./peers.ts";
import { LOAD_CORE, on, Server, startOllie } from "./server.ts";

const GO = new URL("go9p", import.meta.url).pathname;
const ENDLESS = new URL("endless.ts", import.meta.url).pathname;

/** The Go programs use one thread, as Ollie does. */
const ONE_THREAD = { GOMAXPROCS: "1" };

/** Runs all benchmarks of 9P. */
export async function ninep(scratch: string): Promise<Row[]> {
  need("go");
  await execute(["go", "build", "-C", GO, "-o", `${scratch}/`, "./..."]);
  return [...await reads(scratch), ...await events(scratch), await waiting(scratch), await stopped(scratch)];
}

function serve9p(socket: string, bus = "mem:"): Promise<Server> {
  return startOllie("serve9p", "--listen", `unix:${socket}`, bus);
}

/** Returns a function that runs the load, and returns the rate that it prints. */
function load(scratch: string, ...args: readonly string[]): () => Promise<number> {
  return async () => Number(await execute(on(LOAD_CORE, [`${scratch}/load`, ...args]), { env: ONE_THREAD }));
}

async function reads(scratch: string): Promise<Row[]> {
  const sockets = [`${scratch}/ours`, `${scratch}/theirs`];
  await using _ours = await Server.start([...RUN, "--allow-net", ENDLESS, sockets[0]], "stdout");
  await using _theirs = await Server.start([`${scratch}/server`, sockets[1]], "stdout", ONE_THREAD);
  return await Array.fromAsync(["1", "32"], async (atOnce): Promise<Row> => {
    const [value, theirs] = await inTurn(5, ...sockets.map((socket) => load(scratch, "read", socket, atOnce, "1")));
    return { what: `reads, ${atOnce} at a time`, unit: "/s", value, against: ["server in Go", theirs] };
  });
}

async function events(scratch: string): Promise<Row[]> {
  const socket = `${scratch}/events`;
  await using _ = await serve9p(socket);
  const [one, many] = await inTurn(
    3,
    load(scratch, "events", socket, "1", "1", "100000"),
    load(scratch, "events", socket, "100", "10", "50000"),
  );
  return [
    { what: "events from `pub` to one reader of `event`", unit: "/s", value: one },
    { what: "deliveries to 100 readers, 10 for each event", unit: "/s", value: many },
  ];
}

/**
 * Opens many fids, which wait in a read. Then publishes events, each for one of the fids. Returns the median time until
 * that fid has received its event, in milliseconds.
 */
async function timeToOne(socket: string, fids: number): Promise<number> {
  await using client = await NinepClient.connect(`unix:${socket}`);
  await using bus = new NinepBus(`unix:${socket}`);
  const files: RemoteFile[] = [];
  for (let i = 0; i < fids; i++) {
    const file = await client.open("event", "readwrite");
    await file.write(new TextEncoder().encode(`waiting.${i}`));
    files.push(file);
  }
  const reading = files.map((file) => file.read());
  for (const read of reading) read.catch(() => {});
  await Promise.all(files.map((file) => file.read({ count: 0 })));
  const times: number[] = [];
  for (let i = 0; i < 200; i++) {
    const which = (i * 7919) % fids;
    const began = performance.now();
    const published = bus.publish(`waiting.${which}`, "x");
    await reading[which];
    times.push(performance.now() - began);
    await published;
    reading[which] = files[which].read();
    reading[which].catch(() => {});
    await files[which].read({ count: 0 });
  }
  return median(times);
}

async function waiting(scratch: string): Promise<Row> {
  const socket = `${scratch}/waiting`;
  await using _ = await serve9p(socket);
  const few = await timeToOne(socket, 10);
  const value = await timeToOne(socket, 10_000);
  return { what: "one event among 10,000 waiting reads", unit: "ms", value, against: ["10 reads", few] };
}

/**
 * Measures how much more memory the server needs for a reader that stops than for one that reads. Both phases have the
 * same number of events. The first phase runs twice, since the heap of a busy server is larger than that of an idle
 * one.
 */
async function stopped(scratch: string): Promise<Row> {
  const socket = `${scratch}/stopped`;
  const bus = `${scratch}/bus`;
  await using server = await serve9p(socket, bus);
  await using client = await NinepClient.connect(`unix:${socket}`);
  const count = 50_000;
  const event = await client.open("event", "readwrite");
  await event.write(new TextEncoder().encode("n"));
  await event.read({ count: 0 });
  const line = `${"x".repeat(1023)}\n`;
  const lines = `${scratch}/lines`;
  Deno.writeTextFileSync(lines, line.repeat(count));
  const publish = () => execute(["sh", "-c", '"$@" < ' + lines, "-", ...OLLIE, "pub", "--lines", bus, "n"]);
  const readAll = async () => {
    for (let got = 0; got < count; got++) {
      const data = await event.read();
      if (data.length !== "n ".length + line.length) throw new Error(`a read brought ${data.length} bytes`);
    }
  };
  let most = 0;
  const watching = setInterval(() => most = Math.max(most, server.memory), 50);
  for (let i = 0; i < 2; i++) await Promise.all([publish(), readAll()]);
  const before = most;
  await publish();
  await readAll();
  clearInterval(watching);
  return { what: "memory while a reader is 50 MB behind", unit: "MB", value: most, against: ["it keeps up", before] };
}
