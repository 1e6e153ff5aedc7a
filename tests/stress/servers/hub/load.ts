/**
 * A hub under load: clients that read, and as many that subscribe and never read. Reports whether the readers received
 * every event, how the hub closed the others, and its memory.
 *
 * As a program, it applies the load that the hub is designed for: 200 of each, 1 MB/s for 20 s.
 */
import { HubProcess } from "../../../servers/hub/hub_process.ts";
import { RawWebSocket } from "../../../servers/hub/raw_websocket.ts";
import { until } from "../../../support/deadline.ts";

/** Options of a load. */
export interface Load {
  /** Number of clients that read, and of those that do not. */
  readonly clients: number;
  /** Length of an event in bytes. */
  readonly eventBytes: number;
  /** Minimum number of events. More follow until the hub has closed all clients that do not read. */
  readonly events: number;
  /** Events a second. By default, as fast as the clients read. */
  readonly eventsPerSecond?: number;
  /** Whether the clients that read take batches. */
  readonly usesBatches?: boolean;
  /** Arguments of the hub. */
  readonly args: readonly string[];
  /** Receives progress messages. */
  readonly log?: (line: string) => void;
}

/** The result of a load. Memory is in bytes. */
export interface LoadResult {
  /** Number of published events. */
  readonly events: number;
  /** For each client that reads, the number of events that it received in order, up to the first missing one. */
  readonly read: readonly number[];
  /** The hub's counter of slow consumers. */
  readonly slowConsumers: number;
  /** Number of sockets that were open after the last event, including those that the hub was closing. */
  readonly sockets: number;
  /** Memory of the hub before the clients connected, and when all had subscribed. */
  readonly before: number;
  readonly connected: number;
  /** Its peak while events were published. */
  readonly peak: number;
  /** Memory after the last event. */
  readonly after: number;
  /** Memory after all clients have left: as soon as it is low again, or else after a minute. */
  readonly gone: number;
}

/** Maximum bytes by which the memory may have grown in the end. */
export const LEFT_BYTES = 30_000_000;

/** Reads events until one is missing, or all have arrived. */
class Reader {
  readonly peer: RawWebSocket;
  #read = 0;
  #wrong = false;

  constructor(peer: RawWebSocket) {
    this.peer = peer;
    this.#run().catch(() => this.#wrong = true);
  }

  /** Number of events that arrived in order. */
  get read(): number {
    return this.#read;
  }

  /** Whether it has read its last event. */
  get ended(): boolean {
    return this.#wrong;
  }

  async #run(): Promise<void> {
    for (;;) {
      for (const line of (await this.peer.text()).split("\n")) {
        if (!line.startsWith(`{"type":"n","id":"","payload":"${this.#read} `)) throw new Error(line.slice(0, 100));
        this.#read++;
      }
    }
  }
}

/** Puts a load on a new hub. */
export async function underLoad(load: Load): Promise<LoadResult> {
  const { clients, eventBytes, log = () => {} } = load;
  await using hub = await HubProcess.start(...load.args);
  // The heap of any hub grows by some 40 MB with its first thousands of requests, and then remains stable.
  for (let i = 0; i < 6000; i++) await hub.metric("sockets");
  const before = hub.memory;
  const readers: Reader[] = [];
  const sleepers: RawWebSocket[] = [];
  const publisher = await RawWebSocket.connect(hub.port);
  try {
    for (let i = 0; i < clients; i++) {
      const reader = await RawWebSocket.connect(hub.port);
      if (load.usesBatches) await reader.agree();
      await reader.subscribe("n");
      readers.push(new Reader(reader));
      const sleeper = await RawWebSocket.connect(hub.port);
      await sleeper.subscribe("n");
      sleepers.push(sleeper);
    }
    const connected = hub.memory;
    log(`${2 * clients} have subscribed: ${megabytes(connected)}, from ${megabytes(before)}`);
    const began = performance.now();
    let peak = connected;
    let events = 0;
    let due = began;
    for (let slow = 0; events < load.events || slow < clients;) {
      for (let i = 0; i < 20; i++) {
        const payload = `${events++} `.padEnd(eventBytes, "x");
        await publisher.say({ type: "n", payload });
      }
      if (load.eventsPerSecond !== undefined) {
        // Do not catch up after a delay of the machine: that would be a higher load.
        due = Math.max(due + 20_000 / load.eventsPerSecond, performance.now());
        await new Promise((resolve) => setTimeout(resolve, Math.max(0, due - performance.now())));
      } else {
        await until("the events of all readers", () => readers.every(({ read, ended }) => ended || read === events));
      }
      peak = Math.max(peak, hub.memory);
      slow = await hub.metric("slow_consumers_total");
      if (events % 200 === 0) {
        const queued = await hub.metric("queued_bytes");
        log(`${events} events: ${slow} slow, ${megabytes(hub.memory)}, of which ${megabytes(queued)} wait`);
      }
      if (readers.every(({ ended }) => ended)) break;
    }
    await until("the last event", () => readers.every(({ read, ended }) => ended || read === events));
    const seconds = (performance.now() - began) / 1000;
    log(
      `${events} events of ${eventBytes} bytes to ${clients} readers took ${seconds.toFixed(1)} s, ` +
        `and ${hub.cpuSeconds} s of CPU time`,
    );
    const [slowConsumers, sockets] = [await hub.metric("slow_consumers_total"), await hub.metric("sockets")];
    const after = hub.memory;
    log(`after the last: ${megabytes(after)}, at most ${megabytes(peak)}; ${sockets} sockets`);
    for (const { peer } of readers) peer[Symbol.dispose]();
    for (const sleeper of [publisher, ...sleepers]) sleeper[Symbol.dispose]();
    await hub.untilMetric("sockets", 0);
    let gone = hub.memory;
    for (let i = 0; i < 60 && gone > before + LEFT_BYTES; i++) {
      if (i % 10 === 0) log(`${i} s after all have gone: ${megabytes(gone)}`);
      await new Promise((resolve) => setTimeout(resolve, 1000));
      gone = hub.memory;
    }
    log(`settled: ${megabytes(gone)}, ${megabytes(gone - before)} more than before`);
    return {
      events,
      read: readers.map(({ read }) => read),
      slowConsumers,
      sockets,
      before,
      connected,
      peak,
      after,
      gone,
    };
  } finally {
    for (const { peer } of readers) peer[Symbol.dispose]();
    for (const sleeper of [publisher, ...sleepers]) sleeper[Symbol.dispose]();
  }
}

function megabytes(bytes: number): string {
  return `${(bytes / 1e6).toFixed(1)} MB`;
}

if (import.meta.main) {
  const [eventBytes = "10000", ...args] = Deno.args;
  const eventsPerSecond = 1_000_000 / Number(eventBytes);
  const { events, read, slowConsumers } = await underLoad({
    clients: 200,
    eventBytes: Number(eventBytes),
    events: 20 * eventsPerSecond,
    eventsPerSecond,
    usesBatches: args.includes("batch"),
    args: args.filter((arg) => arg !== "batch"),
    log: console.log,
  });
  const whole = read.filter((count) => count === events).length;
  console.log(`${whole} of ${read.length} readers had all of ${events} events, ${slowConsumers} were ended as slow`);
}
