/** The processes of a soak on one directory: servers, publishers and subscribers. */
import { fileURLToPath } from "node:url";
import { OLLIE } from "../../tests/support/ollie.ts";
import { interruptSignal } from "../bench/interrupt.ts";
import { Ledger } from "./ledger.ts";
import { Publisher } from "./publisher.ts";
import { Subscriber, type SubscriberOptions } from "./subscriber.ts";
import { SupervisedProcess } from "./supervised.ts";

/** The first segment of the topics of all events that are published while subscribers run. */
const TOPIC_PREFIX = "soak";

/** Returns the command for a program of the benchmark. */
function buildScriptCommand(name: string, ...args: readonly string[]): string[] {
  const path = fileURLToPath(new URL(name, import.meta.url));
  return [Deno.execPath(), "run", "--quiet", "--no-prompt", "--allow-all", "--unstable-net", path, ...args];
}

/** The processes and their bus. Nothing runs before {@linkcode start}. */
export class Testbed implements AsyncDisposable {
  /** The bus. */
  readonly bus: string;
  readonly ledger: Ledger;
  readonly hub: SupervisedProcess;
  readonly serve9p: SupervisedProcess;
  readonly subscribers: readonly Subscriber[];
  readonly publishers: readonly Publisher[];
  /** Publishes events with old names. */
  readonly copier: Publisher;
  /** Publishers without a server, so that a burst is as fast as the disk. */
  readonly burstPublishers: readonly Publisher[];

  /**
   * @param directory an empty directory for the bus and the files of the processes
   * @param port the hub's port, which must stay free while the hub is down
   */
  constructor(directory: string, port: number) {
    const bus = this.bus = `${directory}/bus`;
    for (const part of ["tmp", "events"]) Deno.mkdirSync(`${bus}/${part}`, { recursive: true });
    const ledger = this.ledger = new Ledger(bus);
    const [http, ws, ninep] = [`http://127.0.0.1:${port}`, `ws://127.0.0.1:${port}`, `unix:${directory}/9p.sock`];
    const isListening = (line: string) => /: (serving|listening on) /.test(line);
    const server = (name: string, ...args: string[]) => {
      return new SupervisedProcess({ name, command: () => [...OLLIE, ...args, bus], onErrorLine: isListening });
    };
    this.hub = server("hub", "hub", "--listen", `127.0.0.1:${port}`);
    this.serve9p = server("serve9p", "serve9p", "--listen", ninep);
    const { hub, serve9p } = this;

    const publisher = (name: string, command: readonly string[]) => new Publisher(name, command, ledger);
    const ollie = publisher("pub", [...OLLIE, "pub", "--lines", "-v", bus, `${TOPIC_PREFIX}.pub`]);
    const program = publisher("program", buildScriptCommand("publishing.ts", "bus", bus, `${TOPIC_PREFIX}.program`));
    const plain = publisher("plain", buildScriptCommand("publishing.ts", "plain", bus, `${TOPIC_PREFIX}.plain`));
    this.burstPublishers = [ollie, program, plain];
    this.copier = publisher("copy", buildScriptCommand("publishing.ts", "copy", bus, `${TOPIC_PREFIX}.copy`));
    this.publishers = [
      ...this.burstPublishers,
      publisher("9P", buildScriptCommand("publishing.ts", "bus", ninep, `${TOPIC_PREFIX}.9p`)),
      publisher("POST", buildScriptCommand("publishing.ts", "post", http, `${TOPIC_PREFIX}.post`)),
      publisher("ws", buildScriptCommand("publishing.ts", "bus", ws, `${TOPIC_PREFIX}.ws`)),
    ];

    const matchAll = () => true;
    const matchSoakTopics = (topic: string) => topic.startsWith(`${TOPIC_PREFIX}.`);
    const defineSubscriber = (
      name: string,
      address: string,
      overrides: Partial<SubscriberOptions>,
      ...args: string[]
    ) => ({
      name,
      command: () => [...OLLIE, "sub", "-m", "-H", "-f", "json", ...args, address],
      matches: matchAll,
      fromStart: true,
      mayBeKilled: true,
      ...overrides,
    });
    const [by9p, byHub] = [{ server: serve9p }, { server: hub }];
    const cursor = (name: string) => ["--cursor", `${directory}/cursor-${name}`];
    const filter = ["-e", `${TOPIC_PREFIX}.>`];
    const options: SubscriberOptions[] = [
      defineSubscriber("files, cursor", bus, {}, ...cursor("files")),
      defineSubscriber("files, cursor, filter", bus, { matches: matchSoakTopics }, ...cursor("filter"), ...filter),
      defineSubscriber("files, live", bus, { mayBeKilled: false }),
      defineSubscriber("9P, cursor", ninep, by9p, ...cursor("9p")),
      defineSubscriber(
        "9P, cursor, filter",
        ninep,
        { ...by9p, matches: matchSoakTopics, mayBeKilled: false },
        ...cursor("9pf"),
        ...filter,
      ),
      defineSubscriber("hub, cursor", ws, byHub, ...cursor("hub")),
      {
        name: "hub, Spoke",
        command: () => buildScriptCommand("spoke_reader.ts", ws, `${TOPIC_PREFIX}.>`),
        matches: matchSoakTopics,
        fromStart: false,
        ...byHub,
        mayBeKilled: false,
      },
      {
        name: "hub, SSE",
        command: (position) => {
          return buildScriptCommand("sse_reader.ts", `${http}/sub/%3E`, ...position === undefined ? [] : [position]);
        },
        matches: matchAll,
        fromStart: false,
        ...byHub,
        mayBeKilled: true,
      },
    ];
    this.subscribers = options.map((options) => new Subscriber(options, ledger));
  }

  /** Starts all processes, and waits until no subscriber may miss the next event. */
  async start(): Promise<void> {
    // A subscriber of stored events is ready when it has received one. All of them want this one.
    const [first] = this.burstPublishers;
    first.process.start();
    await first.publishBurst(1);
    await this.ledger.scanDirectory();
    for (const process of this.#processes) process.start();
    const { promise, reject } = Promise.withResolvers<never>();
    const onAbort = () => reject(interruptSignal.reason);
    interruptSignal.addEventListener("abort", onAbort);
    await Promise.race([Promise.all(this.subscribers.map(({ ready }) => ready)), promise]);
    interruptSignal.removeEventListener("abort", onAbort);
  }

  get #processes(): readonly SupervisedProcess[] {
    const others = [...this.subscribers, ...this.publishers, this.copier].map(({ process }) => process);
    return [this.hub, this.serve9p, ...others];
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#processes.map((process) => process.terminate()));
    this.ledger[Symbol.dispose]();
  }
}
