/**
 * The state of a work group in Redis, as one process uses it.
 *
 * @module
 */
import { retryDelay } from "../../../internal/async/timers.ts";
import { isTurnOver, yieldToEventLoop } from "../../../internal/async/event_loop.ts";
import type { SubscribeOptions, Subscription } from "../../../bus/bus.ts";
import { BusError } from "../../../bus/errors.ts";
import type { BusEvent, EventHead } from "../../../bus/event/event.ts";
import { warn } from "../../../bus/subscription/subscription.ts";
import type { WorkOptions } from "../../../bus/work.ts";
import { type GroupDefinition, type GroupRecord, GroupState } from "../../../work/group_state.ts";
import type { DeadJob, EventFeed, GroupStore, Presence } from "../../../work/group_store.ts";
import { eventsById } from "../stream/entry.ts";
import { RedisServer } from "../redis_server.ts";
import { itemsOf, RedisError, textOf } from "../resp.ts";
import { isAfterId } from "../stream/id.ts";
import type { StreamKeys } from "../stream/keys.ts";
import { headOfJob, idOfJob, jobName, RedisEventFeed } from "./event_feed.ts";
import { deadKeyOf, RedisJournal } from "./journal.ts";
import { Processes } from "./presence.ts";

/** The methods of a bus that its groups need. */
export interface GroupBus {
  /** Connects the bus. */
  connect(): Promise<void>;
  readonly server: RedisServer;
  readonly keys: StreamKeys;
  /** Subscribes to events. */
  subscribe(filters: readonly string[], options: SubscribeOptions): Subscription;
}

/** The methods that a group needs of a process with workers. */
export interface WorkerProcess {
  /** Is called when other processes have changed the group. */
  changed(): void;
  /** Is called if their changes cannot be read any more. */
  failed(error: unknown): void;
}

/** Time between two looks of an operator at a process that may be gone, in milliseconds. */
const LOOK_MS = 250;

/** Number of dead jobs that the server returns at once, or a few more. */
const PAGE = 1000;

/** One group in Redis. */
export class RedisGroupStore implements GroupStore {
  readonly key = crypto.randomUUID();
  readonly #bus: GroupBus;
  readonly #name: string;
  readonly #worker: WorkerProcess | undefined;
  readonly #journal: RedisJournal<GroupState>;
  readonly #deadKey: string;
  readonly #processes: Processes;
  /** The dead jobs that the present change buries or forgets, as the journal takes them. */
  readonly #dead = new Map<string, string>();
  /** The events of the jobs that the last change has given to workers of this process. */
  #events = new Map<string, BusEvent>();
  #follower: RedisServer | undefined;
  #following: Promise<void> | undefined;
  #loading: Promise<void> | undefined;

  /**
   * @param bus the bus
   * @param name name of the group
   * @param worker this process, if it has workers
   */
  constructor(bus: GroupBus, name: string, worker?: WorkerProcess) {
    this.#bus = bus;
    this.#name = name;
    this.#worker = worker;
    const key = bus.keys.group(name);
    this.#deadKey = deadKeyOf(key);
    this.#processes = new Processes(bus.server, `${key}:process:`, this.key);
    this.#journal = new RedisJournal(bus.server, key, () => new GroupState(topicOf));
  }

  get #state(): GroupState {
    return this.#journal.copy;
  }

  /** Reads the state, unless it has been read. A process with workers follows it from then on. */
  load(): Promise<void> {
    return this.#loading ??= this.#load();
  }

  async #load(): Promise<void> {
    const { server, keys: { groups } } = this.#bus;
    await this.#bus.connect();
    await this.#journal.load();
    if (this.#worker === undefined) return;
    const { changed, failed } = this.#worker;
    await Promise.all([
      this.#processes.begin(),
      server.run((connection) => connection.send(["SADD", groups, this.#name])),
    ]);
    const follower = this.#follower = new RedisServer(server.address);
    const isWanted = () => this.#follower === follower;
    this.#following = this.#journal.follow(follower, changed, isWanted).catch((error) => {
      if (isWanted()) failed(error);
    });
  }

  change<Result>(change: (state: GroupState) => Result): Promise<Result> {
    return this.changeDead([], change);
  }

  async changeDead<Result>(
    ids: readonly string[],
    change: (state: GroupState, dead: readonly string[]) => Result,
  ): Promise<Result> {
    await this.load();
    let result: { readonly value: Result } | undefined;
    let records: readonly GroupRecord[] = [];
    for (let failures = 0; result === undefined; failures++) {
      try {
        let changed: { readonly value: Result } | undefined;
        await this.#journal.change((dead) => {
          this.#dead.clear();
          changed = { value: change(this.#state, dead) };
          records = this.#state.takeNews();
          return { records, dead: this.#dead };
        }, ids);
        result = changed;
      } catch (error) {
        if (!isMemoryFull(error)) throw error;
        // The workers keep their jobs, and their answers are recorded once there is room.
        if (failures === 0) warn({ message: `${error.message}; trying again until there is room` });
        await new Promise((resolve) => setTimeout(resolve, retryDelay(failures)));
      }
    }
    await this.#fetch(records);
    return result.value;
  }

  refresh(): Promise<GroupState> {
    return Promise.resolve(this.#state);
  }

  /** Other processes follow the journal. */
  wake(): void {}

  read(name: string): BusEvent {
    const event = this.#events.get(name);
    if (event !== undefined) return event;
    throw new BusError(`the event ${headOfJob(name).id} was removed from ${this.#bus.server.address.shown}`);
  }

  headOf(name: string): EventHead {
    return headOfJob(name);
  }

  bury({ id, ...job }: DeadJob): void {
    this.#dead.set(id, JSON.stringify(job));
  }

  async countDead(): Promise<number> {
    return Number(await this.#bus.server.run((connection) => connection.send(["HLEN", this.#deadKey])));
  }

  async deadIds(): Promise<readonly string[]> {
    const names: string[] = [];
    for await (const [name] of this.#deadTexts()) names.push(name);
    return names.sort((one, other) => isAfterId(idOfJob(one), idOfJob(other)) ? 1 : -1);
  }

  async *dead(): AsyncIterable<DeadJob & EventHead> {
    for await (const [name, text] of this.#deadTexts()) yield { ...JSON.parse(text), ...headOfJob(name) };
  }

  forget(name: string): void {
    this.#dead.set(name, "");
  }

  /** Reads the names and texts of the dead jobs, while the server has its turns for others. */
  async *#deadTexts(): AsyncGenerator<readonly [name: string, text: string]> {
    const { server } = this.#bus;
    // While the server resizes the hash, it may return a job twice.
    const known = new Set<string>();
    let cursor = "0";
    do {
      const command = ["HSCAN", this.#deadKey, cursor, "COUNT", PAGE];
      const [next, items] = itemsOf(await server.run((connection) => connection.send(command)));
      cursor = textOf(next);
      const texts = itemsOf(items);
      for (let at = 0; at < texts.length; at += 2) {
        const name = textOf(texts[at]);
        if (known.has(name)) continue;
        known.add(name);
        yield [name, textOf(texts[at + 1])];
      }
      if (isTurnOver()) await yieldToEventLoop();
    } while (cursor !== "0");
  }

  async presenceOf(key: string): Promise<Presence> {
    if (key === this.key) return "active";
    for (;;) {
      const presence = await this.#processes.presenceOf(key);
      // A worker looks again soon. An operator asks only once.
      if (presence !== "stalled" || this.#worker !== undefined) return presence;
      await new Promise((resolve) => setTimeout(resolve, LOOK_MS));
    }
  }

  openFeed({ filters }: GroupDefinition, position: string, { from }: Pick<WorkOptions, "from">): EventFeed {
    return new RedisEventFeed((options) => this.#bus.subscribe(filters, options), position, from);
  }

  async waiting(): Promise<readonly EventHead[]> {
    const { definition, position } = this.#state;
    if (definition === undefined || position === "") return [];
    const heads: EventHead[] = [];
    const options = { from: { after: position }, until: "now", onGap() {}, onUnreadable() {} } as const;
    for await (const event of this.#bus.subscribe(definition.filters, options)) {
      heads.push(headOfJob(jobName(event)));
      if (isTurnOver()) await yieldToEventLoop();
    }
    return heads;
  }

  async close(): Promise<void> {
    const follower = this.#follower;
    this.#follower = undefined;
    follower?.close();
    await Promise.all([this.#following, this.#processes.end()]);
  }

  /** Reads the events of the jobs that workers have just taken. */
  async #fetch(records: readonly GroupRecord[]): Promise<void> {
    const taken = records.filter((record): record is Extract<GroupRecord, readonly ["take", ...unknown[]]> => {
      return record[0] === "take";
    });
    const names = taken.flatMap(([, , , job]) => this.#state.jobs.get(job)?.id ?? []);
    if (names.length === 0) return;
    const { server, keys: { stream } } = this.#bus;
    const ids = names.map((name) => headOfJob(name).id);
    const events = new Map<string, BusEvent>();
    let at = 0;
    for await (const event of eventsById(server, stream, ids)) {
      if (event !== undefined) events.set(names[at], event);
      at++;
    }
    this.#events = events;
  }
}

function topicOf(name: string): string {
  return headOfJob(name).topic;
}

/** Whether the server has refused a change because its memory is full. */
function isMemoryFull(error: unknown): error is BusError {
  return error instanceof BusError && error.cause instanceof RedisError && error.cause.code === "OOM";
}
