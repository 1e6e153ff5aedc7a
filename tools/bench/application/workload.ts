/** The workload of an application: publishers, subscribers and a worker, all in this process, on any broker. */
import { within } from "../../../tests/support/deadline.ts";
import { sleep } from "../interrupt.ts";
import { readCpuMs, readPeakMemoryMb, readWrittenBytes } from "../process.ts";

/** A shard is the topics of one subscriber. */
export const SHARDS = 50;
const TOPICS_PER_SHARD = 20;
/** The shard whose events are also jobs. */
export const WORKER_SHARD = 0;
export const JOBS_AT_A_TIME = 8;
export const KEPT_EVENTS = 50_000;

const PUBLISHERS = 4;
const IN_FLIGHT = 100;
const PAYLOAD_BYTES = 300;

/** A prime step through the topics. It visits them all, and keeps consecutive events apart in an index. */
const TOPIC_STEP = 617;

/** The payload of an event. */
export interface Message {
  readonly serial: number;
  /** The publisher's `performance.now()`. */
  readonly sentAt: number;
  readonly text: string;
}

/** Publishes a message as JSON. Resolves once it is on the disk. */
export type Publish = (shard: number, topic: number, message: Message) => Promise<unknown>;

/** A running server. Each method opens a connection, and resolves once that is ready. */
export interface Broker extends AsyncDisposable {
  readonly pid: number;
  connectPublisher(): Promise<Publish>;
  connectSubscriber(shard: number, onMessage: (message: Message) => void): Promise<void>;
  connectWorker(onAcknowledged: (message: Message) => void): Promise<void>;
}

/** The figures of a round. Costs are the server's. */
export interface Figures {
  readonly rate: number;
  readonly cpuUsPerEvent: number;
  readonly cpuPercent: number;
  readonly bytesPerEvent: number;
  readonly latenciesMs: readonly number[];
  /** The peak since the start of the server. */
  readonly peakMemoryMb: number;
}

/** Returns a message whose JSON has this many bytes. */
export function createMessage(serial: number, bytes = PAYLOAD_BYTES): Message {
  const empty = { serial, sentAt: performance.now(), text: "" };
  return { ...empty, text: "x".repeat(bytes - JSON.stringify(empty).length) };
}

/** The clients of a broker. A round fails unless each event reaches its subscriber, and each job the worker, once. */
export class Workload {
  readonly #pid: number;
  readonly #publishers: readonly Publish[];
  readonly #awaitedEvents = new Set<number>();
  readonly #awaitedJobs = new Set<number>();
  #latenciesMs: number[] = [];
  #serial = 0;
  #onDrained = () => {};

  private constructor(pid: number, publishers: readonly Publish[]) {
    this.#pid = pid;
    this.#publishers = publishers;
  }

  static async connect(broker: Broker): Promise<Workload> {
    const publishers = await Array.fromAsync({ length: PUBLISHERS }, () => broker.connectPublisher());
    const workload = new Workload(broker.pid, publishers);
    for (let shard = 0; shard < SHARDS; shard++) {
      await broker.connectSubscriber(shard, ({ serial, sentAt }) => {
        workload.#latenciesMs.push(performance.now() - sentAt);
        workload.#recordArrival(workload.#awaitedEvents, serial);
      });
    }
    await broker.connectWorker(({ serial }) => workload.#recordArrival(workload.#awaitedJobs, serial));
    return workload;
  }

  /** Publishes until retention has to remove an event for each new one. */
  async fill(): Promise<void> {
    await this.#publishWhile(() => this.#serial < KEPT_EVENTS);
  }

  /** Publishes as fast as the broker acknowledges. */
  runAtFullLoad(seconds: number): Promise<Figures> {
    const endsAt = performance.now() + seconds * 1000;
    return this.#publishWhile(() => performance.now() < endsAt);
  }

  /** Publishes without waiting for acknowledgements, so that a broker which stalls cannot slow its load. */
  runAtRate(perSecond: number, seconds: number): Promise<Figures> {
    return this.#measure(async () => {
      const acknowledgements = [];
      for (const startedAt = performance.now(); acknowledgements.length < perSecond * seconds; await sleep(1)) {
        const due = (performance.now() - startedAt) / 1000 * perSecond;
        while (acknowledgements.length < due) acknowledgements.push(this.#publish(this.#serial));
      }
      await Promise.all(acknowledgements);
    });
  }

  #publishWhile(shouldContinue: () => boolean): Promise<Figures> {
    return this.#measure(() =>
      Promise.all(Array.from({ length: IN_FLIGHT }, async (_, slot) => {
        while (shouldContinue()) await this.#publish(slot);
      }))
    );
  }

  #publish(slot: number): Promise<unknown> {
    const serial = this.#serial++;
    const index = serial * TOPIC_STEP % (SHARDS * TOPICS_PER_SHARD);
    const shard = Math.floor(index / TOPICS_PER_SHARD);
    this.#awaitedEvents.add(serial);
    if (shard === WORKER_SHARD) this.#awaitedJobs.add(serial);
    return this.#publishers[slot % PUBLISHERS](shard, index % TOPICS_PER_SHARD, createMessage(serial));
  }

  get #outstanding(): number {
    return this.#awaitedEvents.size + this.#awaitedJobs.size;
  }

  #recordArrival(awaited: Set<number>, serial: number): void {
    if (!awaited.delete(serial)) throw new Error(`cannot measure: event ${serial} has arrived twice`);
    if (this.#outstanding === 0) this.#onDrained();
  }

  async #measure(publish: () => Promise<unknown>): Promise<Figures> {
    const readCounters = () => [performance.now(), this.#serial, readCpuMs(this.#pid), readWrittenBytes(this.#pid)];
    this.#latenciesMs = [];
    const before = readCounters();
    await publish();
    if (this.#outstanding > 0) {
      await within(new Promise<void>((resolve) => this.#onDrained = resolve), "the last events and jobs");
    }
    const [elapsedMs, events, cpuMs, bytes] = readCounters().map((counter, i) => counter - before[i]);
    return {
      rate: events / elapsedMs * 1000,
      cpuUsPerEvent: cpuMs / events * 1000,
      cpuPercent: cpuMs / elapsedMs * 100,
      bytesPerEvent: bytes / events,
      latenciesMs: this.#latenciesMs,
      peakMemoryMb: readPeakMemoryMb(this.#pid),
    };
  }
}
