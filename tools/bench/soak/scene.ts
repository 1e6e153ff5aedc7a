/** The processes of a soak on one directory: servers, publishers and subscribers. */
import { interrupted } from "../interrupt.ts";
import { OLLIE } from "../ollie.ts";
import { Ledger } from "./ledger.ts";
import { Publisher } from "./publisher.ts";
import { Subscriber, type SubscriberOptions } from "./subscriber.ts";
import { Supervised } from "./supervised.ts";

/** The first segment of the topics of all events that are published while subscribers run. */
const TOPICS = "soak";

/** Returns the command for a program of the benchmark. */
function script(name: string, ...args: readonly string[]): string[] {
  const path = new URL(name, import.meta.url).pathname;
  return [Deno.execPath(), "run", "--quiet", "--no-prompt", "--allow-all", "--unstable-net", path, ...args];
}

/** The processes and their bus. Nothing runs before {@linkcode start}. */
export class Scene implements AsyncDisposable {
  /** The bus. */
  readonly bus: string;
  readonly ledger: Ledger;
  readonly hub: Supervised;
  readonly serve9p: Supervised;
  readonly subscribers: readonly Subscriber[];
  readonly publishers: readonly Publisher[];
  /** Publishes events with old names. */
  readonly copier: Publisher;
  /** Publishers without a server, so that a burst is as fast as the disk. */
  readonly burstPublishers: readonly Publisher[];

  /**
   * @param directory an empty directory for the bus and the files of the processes
   * @param port of the hub. It must stay free while the hub is down
   */
  constructor(directory: string, port: number) {
    const bus = this.bus = `${directory}/bus`;
    for (const part of ["tmp", "events"]) Deno.mkdirSync(`${bus}/${part}`, { recursive: true });
    const ledger = this.ledger = new Ledger(bus);
    const [http, ws, ninep] = [`http://127.0.0.1:${port}`, `ws://127.0.0.1:${port}`, `unix:${directory}/9p.sock`];
    const isListening = (line: string) => /: (serving|listening on) /.test(line);
    const server = (name: string, ...args: string[]) => {
      return new Supervised({ name, command: () => [...OLLIE, ...args, bus], onComplaint: isListening });
    };
    this.hub = server("hub", "hub", "--listen", `127.0.0.1:${port}`);
    this.serve9p = server("serve9p", "serve9p", "--listen", ninep);
    const { hub, serve9p } = this;

    const publisher = (name: string, command: readonly string[]) => new Publisher(name, command, ledger);
    const ollie = publisher("pub", [...OLLIE, "pub", "--lines", "-v", bus, `${TOPICS}.pub`]);
    const program = publisher("program", script("publishing.ts", "bus", bus, `${TOPICS}.program`));
    const plain = publisher("plain", script("publishing.ts", "plain", bus, `${TOPICS}.plain`));
    this.burstPublishers = [ollie, program, plain];
    this.copier = publisher("copy", script("publishing.ts", "copy", bus, `${TOPICS}.copy`));
    this.publishers = [
      ...this.burstPublishers,
      publisher("9P", script("publishing.ts", "bus", ninep, `${TOPICS}.9p`)),
      publisher("POST", script("publishing.ts", "post", http, `${TOPICS}.post`)),
      publisher("ws", script("publishing.ts", "bus", ws, `${TOPICS}.ws`)),
    ];

    const all = () => true;
    const some = (topic: string) => topic.startsWith(`${TOPICS}.`);
    const sub = (name: string, address: string, rest: Partial<SubscriberOptions>, ...args: string[]) => ({
      name,
      command: () => [...OLLIE, "sub", "-m", "-H", "-f", "json", ...args, address],
      wants: all,
      fromStart: true,
      mayBeKilled: true,
      ...rest,
    });
    const [by9p, byHub] = [{ server: serve9p }, { server: hub }];
    const cursor = (name: string) => ["--cursor", `${directory}/cursor-${name}`];
    const filter = ["-e", `${TOPICS}.>`];
    const options: SubscriberOptions[] = [
      sub("files, cursor", bus, {}, ...cursor("files")),
      sub("files, cursor, filter", bus, { wants: some }, ...cursor("filter"), ...filter),
      sub("files, live", bus, { mayBeKilled: false }),
      sub("9P, cursor", ninep, by9p, ...cursor("9p")),
      sub(
        "9P, cursor, filter",
        ninep,
        { ...by9p, wants: some, mayBeKilled: false },
        ...cursor("9pf"),
        ...filter,
      ),
      sub("hub, cursor", ws, byHub, ...cursor("hub")),
      {
        name: "hub, Spoke",
        command: () => script("spoke_reader.ts", ws, `${TOPICS}.>`),
        wants: some,
        fromStart: false,
        ...byHub,
        mayBeKilled: false,
      },
      {
        name: "hub, SSE",
        command: (position) => {
          return script("sse_reader.ts", `${http}/sub/%3E`, ...position === undefined ? [] : [position]);
        },
        wants: all,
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
    await first.burst(1);
    await this.ledger.list();
    for (const process of this.#processes) process.start();
    const { promise, reject } = Promise.withResolvers<never>();
    const onAbort = () => reject(interrupted.reason);
    interrupted.addEventListener("abort", onAbort);
    await Promise.race([Promise.all(this.subscribers.map(({ ready }) => ready)), promise]);
    interrupted.removeEventListener("abort", onAbort);
  }

  get #processes(): readonly Supervised[] {
    const others = [...this.subscribers, ...this.publishers, this.copier].map(({ process }) => process);
    return [this.hub, this.serve9p, ...others];
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#processes.map((process) => process.end()));
    this.ledger[Symbol.dispose]();
  }
}
