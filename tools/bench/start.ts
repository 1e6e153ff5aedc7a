/** The start of a server: the time until it has answered a first request, on a store that already has events. */
import { setTimeout as sleep } from "node:timers/promises";
import { openRawBus } from "../../lib/backends/mod.ts";
import { OLLIE } from "../../tests/support/ollie.ts";
import { freePort } from "../../tests/support/ports.ts";
import { measureMs, type Row, runInterleaved } from "./measure.ts";
import { NATS_SERVER, requirePrograms } from "./peers.ts";

const ROUNDS = 15;
const STORED_EVENTS = 1000;

/** Returns the command of a server that answers HTTP on a port, and the path of its health check. */
type Contender = (port: number) => readonly [command: readonly string[], path: string];

/** Runs the benchmarks of a server's start. */
export async function benchStart(scratch: string): Promise<Row[]> {
  requirePrograms("ntfy", NATS_SERVER);
  const hub = await createHub(`sqlite:${scratch}/bus.db`);
  const hubOnDirectory = await createHub(`${scratch}/bus`);
  const ntfy: Contender = (port) => [
    ["ntfy", "serve", "--listen-http", `127.0.0.1:${port}`, "--cache-file", `${scratch}/ntfy.db`],
    "/v1/health",
  ];
  const jetStream: Contender = (port) => [
    [NATS_SERVER, "-a", "127.0.0.1", "-p", "-1", "-m", `${port}`, "-js", "-sd", `${scratch}/streams`],
    "/healthz",
  ];
  const contenders = [hub, hubOnDirectory, ntfy, jetStream].map((contender) => () => measureStart(contender));
  const [sqliteMs, directoryMs, ntfyMs, jetStreamMs] = await runInterleaved(ROUNDS, ...contenders);
  return [
    { label: "a hub on a SQLite bus", unit: "ms", value: sqliteMs, baseline: ["JetStream", jetStreamMs] },
    { label: "a hub on a SQLite bus", unit: "ms", value: sqliteMs, baseline: ["ntfy", ntfyMs] },
    { label: "a hub on a directory", unit: "ms", value: directoryMs, baseline: ["ntfy", ntfyMs] },
  ];
}

async function createHub(address: string): Promise<Contender> {
  await using bus = await openRawBus(address);
  await Promise.all(Array.from({ length: STORED_EVENTS }, (_, i) => bus.publish(`sensor.${i % 100}`, "21.5")));
  return (port) => [[...OLLIE, "hub", "--listen", `127.0.0.1:${port}`, address], "/readyz"];
}

async function measureStart(contender: Contender): Promise<number> {
  const port = await freePort();
  const [[program, ...args], path] = contender(port);
  const command = new Deno.Command(program, { args, stdin: "null", stdout: "null", stderr: "null" });
  await using stack = new AsyncDisposableStack();
  return await measureMs(async () => {
    let hasExited = false;
    stack.use(command.spawn()).status.then(() => hasExited = true);
    while (!await isHealthy(`http://127.0.0.1:${port}${path}`)) {
      if (hasExited) throw new Error(`cannot start ${program} ${args.join(" ")}: it exited before it answered`);
      await sleep(2);
    }
  });
}

async function isHealthy(url: string): Promise<boolean> {
  const response = await fetch(url).catch(() => undefined);
  await response?.body?.cancel();
  return response?.ok ?? false;
}
