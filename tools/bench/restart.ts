/** The time in which thousands of clients return to a restarted hub, against the time in which they first connected. */
import { DirectoryPublisher } from "../../lib/backends/directory/publish/publisher.ts";
import { type Row, RUN, thousands } from "./measure.ts";
import { OldEvents } from "./old_events.ts";
import { LOAD_CORE, on, type Server, startOllie } from "./server.ts";

const COUNT = 10_000;

/** The busy hub: its clients, the events that its directory has at the start, and the new ones a second. */
const BUSY = { clients: 5000, old: 100_000, rate: 500 };

/** Time between two batches of events at the busy hub, in milliseconds. */
const TICK_MS = 20;

/** The topic of the event that all clients of the busy hub must receive after the restart. */
const MARKER = "all";

/** Restarts a hub with `--reuse-port`, one without, and a busy one. */
export async function restart(scratch: string): Promise<Row[]> {
  return [
    await reconnect(`${thousands(COUNT)} clients reconnect`, `${scratch}/plain`),
    await reconnect("the same with `--reuse-port`", `${scratch}/reused`, "--reuse-port"),
    await resume(`${scratch}/busy`),
  ];
}

function startHub(port: number, ...args: readonly string[]): Promise<Server> {
  return startOllie("hub", "--listen", `127.0.0.1:${port}`, "--transport=ws", "--max-connections=100000", ...args);
}

async function reconnect(what: string, bus: string, ...options: readonly string[]): Promise<Row> {
  const first = await startHub(0, ...options, bus);
  await using stack = new AsyncDisposableStack();
  const startSecond = async () => stack.use(await startHub(first.port, ...options, bus));
  await using clients = new Clients(first.port, COUNT);
  const connecting = Number(await clients.line());
  // With the option, the second hub takes over. Otherwise it has to wait for the end of the first one.
  if (options.length > 0) await startSecond();
  const began = Date.now();
  await first[Symbol.asyncDispose]();
  if (options.length === 0) await startSecond();
  return { what, unit: "ms", value: Number(await clients.line()) - began, against: ["first connection", connecting] };
}

/** Restarts a hub while events for its clients arrive. Each client then resumes at its position. */
async function resume(bus: string): Promise<Row> {
  await new OldEvents(bus).growTo(BUSY.old);
  await using stack = new AsyncDisposableStack();
  const publisher = new DirectoryPublisher(bus);
  const first = await startHub(0, bus);
  let published = 0;
  const ticks = setInterval(() => {
    for (let i = 0; i < BUSY.rate * TICK_MS / 1000; i++) {
      publisher.publish(`user:${published++ % BUSY.clients}`, "news");
    }
  }, TICK_MS);
  stack.defer(() => clearInterval(ticks));
  await using clients = new Clients(first.port, BUSY.clients, MARKER);
  const connecting = Number(await clients.line());
  const began = Date.now();
  await first[Symbol.asyncDispose]();
  stack.use(await startHub(first.port, bus));
  // A client receives this event after those that it has missed.
  await publisher.publish(MARKER, "");
  return {
    what: `${thousands(BUSY.clients)} clients resume, at ${BUSY.rate} events a second`,
    unit: "ms",
    value: Number(await clients.line()) - began,
    against: ["first connection", connecting],
  };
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
