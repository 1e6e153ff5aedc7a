/** The return of thousands of clients to a restarted hub: the time that it takes, and whether all come at once. */
import { DirectoryPublisher } from "../../lib/backends/directory/publish/publisher.ts";
import { OldEvents } from "./lateness/old_events.ts";
import { type Row, RUN, temporaryDirectory, thousands } from "./measure.ts";
import type { Return } from "./returning_clients.ts";
import { startHub } from "./scale/client.ts";
import { LOAD_CORE, on } from "./server.ts";

const COUNT = 10_000;

/** The busy hub: its clients, the events that its directory has at the start, and the new ones a second. */
const BUSY = { clients: 5000, old: 100_000, rate: 500 };

/** Time between two batches of events at the busy hub, in milliseconds. */
const TICK_MS = 20;

/** The topic of the event that all clients of the busy hub must receive after the restart. */
const MARKER = "all";

/** Attempts within this time count as simultaneous, in milliseconds. */
const MOMENT_MS = 100;

/** Restarts a hub with `--reuse-port`, and one without. */
export async function restart(): Promise<Row[]> {
  return [...await measure("with `--reuse-port`", ["--reuse-port"]), ...await measure("without it", [])];
}

async function measure(how: string, options: readonly string[]): Promise<Row[]> {
  using directory = temporaryDirectory();
  const first = await startHub(...options, directory.path);
  await using stack = new AsyncDisposableStack();
  const startSecond = async () =>
    stack.use(await startHub("--listen", `127.0.0.1:${first.port}`, ...options, directory.path));
  await using clients = new Clients(first.port, COUNT);
  const connecting: number = JSON.parse(await clients.line());
  // With the option, the second hub takes over. Otherwise it has to wait for the end of the first one.
  if (options.length > 0) await startSecond();
  const began = Date.now();
  await first[Symbol.asyncDispose]();
  if (options.length === 0) await startSecond();
  const { attempts, end }: Return = JSON.parse(await clients.line());
  const returning = end - began;
  const times = `${thousands(returning)} ms to ${thousands(connecting)} ms`;
  return [
    {
      what: `hub: ${thousands(COUNT)} clients return after a restart ${how}, until all have subscribed again`,
      target: `at most 2 × the time in which they first came, 100 at a time`,
      measured: `${(returning / connecting).toFixed(2)} × (${times})`,
    },
    {
      what: "the same: attempts to connect, and their largest number in a tenth of a second",
      target: "at most 3 a client, 20 % of the clients",
      measured: `${(attempts.length / COUNT).toFixed(2)}, ${(100 * mostAtOnce(attempts) / COUNT).toFixed(1)} %`,
    },
  ];
}

/** Restarts a hub while events for its clients arrive. Each client then resumes at its position. */
export async function resume(): Promise<Row[]> {
  using directory = temporaryDirectory();
  await new OldEvents(directory.path).growTo(BUSY.old);
  await using stack = new AsyncDisposableStack();
  const publisher = new DirectoryPublisher(directory.path);
  const first = await startHub(directory.path);
  let published = 0;
  const ticks = setInterval(() => {
    for (let i = 0; i < BUSY.rate * TICK_MS / 1000; i++) {
      publisher.publish(`user:${published++ % BUSY.clients}`, "news");
    }
  }, TICK_MS);
  stack.defer(() => clearInterval(ticks));
  await using clients = new Clients(first.port, BUSY.clients, MARKER);
  const connecting: number = JSON.parse(await clients.line());
  const began = Date.now();
  await first[Symbol.asyncDispose]();
  stack.use(await startHub("--listen", `127.0.0.1:${first.port}`, directory.path));
  // A client receives this event after those that it has missed.
  await publisher.publish(MARKER, "");
  const { end }: Return = JSON.parse(await clients.line());
  const returning = end - began;
  return [{
    what:
      `hub on a directory, ${BUSY.rate} events a second: ${thousands(BUSY.clients)} clients resume after a restart, ` +
      "until all have the events that they missed",
    target: "at most 2 × the time in which they first subscribed, 100 at a time",
    measured: `${(returning / connecting).toFixed(2)} × (${thousands(returning)} ms to ${thousands(connecting)} ms)`,
  }];
}

/** Returns the largest number of moments that lie within {@linkcode MOMENT_MS}. */
function mostAtOnce(moments: readonly number[]): number {
  const sorted = moments.toSorted((a, b) => a - b);
  let most = 0;
  for (let first = 0, last = 0; last < sorted.length; last++) {
    while (sorted[last] - sorted[first] >= MOMENT_MS) first++;
    most = Math.max(most, last - first + 1);
  }
  return most;
}

/** The clients, in a process of their own. */
class Clients implements AsyncDisposable {
  readonly #child: Deno.ChildProcess;
  readonly #output: ReadableStreamDefaultReader<string>;

  /**
   * @param port of the hub
   * @param count of the clients
   * @param awaited the topic of an event that each client must receive after the restart
   */
  constructor(port: number, count: number, awaited?: string) {
    const program = new URL("returning_clients.ts", import.meta.url).pathname;
    const operands = [`ws://127.0.0.1:${port}`, `${count}`, ...awaited === undefined ? [] : [awaited]];
    const [command, ...args] = on(LOAD_CORE, [...RUN, "--allow-net", program, ...operands]);
    this.#child = new Deno.Command(command, { args, stdin: "null", stdout: "piped" }).spawn();
    this.#output = this.#child.stdout.pipeThrough(new TextDecoderStream()).getReader();
  }

  /** Waits for the next line. */
  async line(): Promise<string> {
    let text = "";
    while (!text.endsWith("\n")) {
      const { value, done } = await this.#output.read();
      if (done) throw new Error("the clients have ended early");
      text += value;
    }
    return text;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    // After the last line, the process exits by itself.
    await this.#output.cancel();
    try {
      this.#child.kill();
    } catch {
      // It has exited.
    }
    await this.#child.status;
  }
}
