/**
 * The reference model of a bus: its specification, as lists in memory. It knows no backend, only capabilities.
 *
 * Most methods return what a bus must answer. Where a bus has a choice, as for an id, the method takes the answer and
 * asserts that it is allowed. No time passes: no idempotency key expires, and no delayed event becomes due. An
 * event has expired when it arrives, or never does.
 */
import assert from "node:assert/strict";
import type { Published, RawPublishOptions, RawSubscribeOptions } from "../../core/bus/bus.ts";
import type { Capabilities } from "../../core/bus/capabilities.ts";
import type { GapError } from "../../core/event/errors.ts";
import { compileFilters } from "../../core/filter/filter.ts";
import type { WorkOrder } from "../../core/work/work.ts";

/** The arguments of `publish`. */
export interface Draft extends RawPublishOptions {
  readonly topic: string;
  readonly payload: string;
}

/** A published event. */
export interface ModelEvent extends Published {
  readonly draft: Draft;
  isRemoved: boolean;
}

/** The arguments of `subscribe`. */
export interface Query extends Pick<RawSubscribeOptions, "from" | "until" | "resumable"> {
  readonly filters: readonly string[];
}

/** A bus. */
export class BusModel {
  /** All events in the order of their arrival, also the removed ones. */
  readonly log: ModelEvent[] = [];
  /** The ids and due times of the delayed and the recurring events, by their keys. */
  readonly scheduled = new Map<string, Published>();
  readonly groups = new Map<string, GroupModel>();
  readonly capabilities: Capabilities;
  readonly #byKey = new Map<string, ModelEvent>();
  /** The first attempt and its answer, for each producer and sequence. */
  readonly #attempts = new Map<string, { readonly draft: Draft; readonly answer: Published }>();

  constructor(capabilities: Capabilities) {
    this.capabilities = capabilities;
  }

  get stored(): ModelEvent[] {
    return this.log.filter(({ isRemoved }) => !isRemoved);
  }

  /** Returns the codes with one of which the bus refuses an event; none if it takes the event. */
  listPublishErrors(draft: Draft): string[] {
    const has = (...options: (keyof Draft)[]) => options.some((option) => draft[option] !== undefined);
    const can = this.capabilities;
    return listCodes({
      invalid: [
        draft.key === "",
        has("keyForMs") && (!has("key") || has("cron")),
        !Number.isInteger(draft.priority ?? 0),
        draft.via?.some((identity) => !/^[0-9a-f]{32}$/.test(identity)),
        has("due") && has("time"),
        has("cron") ? has("time", "due") : has("timeZone"),
      ],
      unsupported: [
        !can.headers && has("headers", "via", "time", "priority"),
        !can.priority && Boolean(draft.priority) && !has("time") && !draft.via?.length,
        !can.deduplication && has("key") && !has("cron", "due"),
        !can.lastingKeys && has("keyForMs"),
        !can.scheduling && (isSchedule(draft) || has("timeZone")),
        !can.expiry && has("ttlMs"),
        !can.producers && has("producer"),
        !can.sync && draft.sync,
      ],
    });
  }

  /** Returns the first attempt with the numbers of a draft's producer, if there is one. A retry must equal that. */
  findAttempt({ producer }: Draft): { readonly draft: Draft; readonly answer: Published } | undefined {
    return this.#attempts.get(JSON.stringify(producer));
  }

  /** Whether a copy has the time and the topic of a removed one. */
  collidesWithRemoved({ time, topic }: Draft): boolean {
    if (time === undefined) return false;
    return this.log.some(({ draft, isRemoved }) => isRemoved && draft.time === time && draft.topic === topic);
  }

  /** Takes an event with the bus's answer. Returns it if subscribers receive it. */
  publish(draft: Draft, answer: Published): ModelEvent | undefined {
    const { id, time, duplicate = false } = answer;
    const attempt = this.findAttempt(draft);
    if (attempt !== undefined) {
      const isKept = [...this.stored, ...this.scheduled.values()].some((kept) => kept.id === attempt.answer.id);
      // Without tombstones, a bus may need the first event to tell its result.
      if (isKept || this.capabilities.tombstones) {
        assert.deepEqual(answer, attempt.answer, "a retry has the first result");
      }
      return undefined;
    }
    if (draft.producer !== undefined) this.#attempts.set(JSON.stringify(draft.producer), { draft, answer });

    const eventKey = this.#findEventKey(draft);
    const first = eventKey === undefined ? this.#findOriginal(draft, id) : this.#byKey.get(eventKey);
    assert.equal(duplicate, first !== undefined, "only a repeated key or origin is a duplicate");
    if (first !== undefined) {
      assert.equal(id, first.id, "a repeat returns the first id");
      if (!first.isRemoved || this.capabilities.tombstones) assert.equal(time, first.time);
      return undefined;
    }
    if (draft.cron !== undefined || isDelayed(draft)) return void this.#schedule(draft, answer);
    if (isSchedule(draft)) this.scheduled.delete(formatKey(draft));

    assert(!this.stored.some((event) => event.id === id), "a new event has a new id");
    if (draft.time !== undefined && this.capabilities.backdating) {
      const isTaken = this.stored.some((event) => event.time === draft.time && event.draft.topic === draft.topic);
      assert(isTaken ? Date.parse(time) === Date.parse(draft.time) : time === draft.time, "a copy keeps its time");
    }
    const event = { id, time, draft, isRemoved: false };
    if (eventKey !== undefined) this.#byKey.set(eventKey, event);
    this.log.push(event);
    for (const group of this.groups.values()) group.add(event);
    return isExpired(event) ? undefined : event;
  }

  /** Returns the key by which the bus recognizes a repeat of an event that it publishes at once. */
  #findEventKey(draft: Draft): string | undefined {
    if (draft.cron !== undefined || isDelayed(draft)) return undefined;
    if (draft.key !== undefined) return `${formatKey(draft)} ${draft.due}`;
    const { backdating, deduplication } = this.capabilities;
    const origin = draft.time && draft.headers?.["copy-of"];
    return origin !== undefined && deduplication && !backdating ? `${draft.topic} ${origin}` : undefined;
  }

  /** Returns the stored event that a copy without a key repeats. */
  #findOriginal(draft: Draft, answeredId: string): ModelEvent | undefined {
    if (!this.capabilities.backdating) return undefined;
    const same = this.stored.filter((event) => hasSameOrigin(event.draft, draft));
    // A line without a bus may match several.
    return same.find(({ id }) => id === answeredId) ?? same[0];
  }

  #schedule(draft: Draft, answer: Published): void {
    const { topic, payload, headers = {}, priority, ttlMs, due, cron, timeZone, key } = draft;
    const parts = cron === undefined
      ? answer.id
      : JSON.stringify([topic, cron, timeZone, headers, priority, ttlMs, payload]);
    const name = key === undefined ? parts : formatKey(draft);
    assert.equal(answer.id, (this.scheduled.get(name) ?? answer).id, "a schedule keeps its id when it is replaced");
    if (due !== undefined) assert.equal(Date.parse(answer.time), Date.parse(due));
    this.scheduled.set(name, answer);
  }

  /** Returns the codes with one of which the bus refuses a subscription. */
  listSubscribeErrors({ from = "now", until }: Query, hasCursor = false): string[] {
    const isPerTopic = from === "latest" || from === "retained";
    const isLast = typeof from === "object" && "last" in from;
    return listCodes({
      invalid: [isPerTopic && typeof until === "object", hasCursor && (isPerTopic || isLast)],
      unsupported: [!this.capabilities.replay && (hasCursor || (from !== "now" && from !== "retained"))],
    });
  }

  /** Returns the events that a subscription delivers before the live ones. A removed one stands for a gap. */
  replay({ filters, from = "now", until, resumable }: Query): ModelEvent[] {
    const isWanted = (event: ModelEvent) => matches(filters, event) && (event.isRemoved || isBefore(event, until));
    const byArrival = this.stored.filter(isWanted);
    const byDate = this.sortByDate(byArrival);
    const ordered = resumable ? byArrival : byDate;
    const keepOrder = (selected: ModelEvent[]) => ordered.filter((event) => selected.includes(event));

    if (from === "now") return [];
    if (from === "start") return ordered;
    // An expired event still replaces the earlier ones of its topic.
    if (from === "latest") return keepOrder(selectLatest(this.sortByDate(this.stored)));
    if (from === "retained") {
      const retained = this.#listRetained().filter((event) => isWanted(event) && event.draft.payload !== "");
      return retained.map((event) => ({ ...event, isRemoved: false }));
    }
    if ("since" in from) return ordered.filter(({ time }) => time >= from.since);
    if ("after" in from) return this.log.slice(this.#findIndex(from.after) + 1).filter(isWanted);
    if (from.before === undefined) return keepOrder((typeof until === "object" ? byDate : ordered).slice(-from.last));
    const earlier = this.log.slice(0, this.#findIndex(from.before)).filter((event) => byArrival.includes(event));
    return byArrival.slice(Math.max(0, earlier.length - from.last));
  }

  /** Returns the lowest index in the log at which a subscription may begin. */
  findMinPosition({ from = "now" }: Query): number {
    if (typeof from === "object" && "after" in from) return this.#findIndex(from.after) + 1;
    const firstStored = this.log.findIndex(({ isRemoved }) => !isRemoved);
    return from === "now" || firstStored === -1 ? this.log.length : firstStored;
  }

  #findIndex(id: string): number {
    return this.log.findLastIndex((event) => event.id === id);
  }

  /**
   * Removes all but the newest events, and the expired ones, as far as no state and no job needs them. The latest event
   * of a topic stays while another one does.
   */
  prune(keep: number, keepLatest: boolean): void {
    this.#removeExpired();
    // Without tombstones, a dead job would keep all later events. So its group keeps a copy instead.
    const holding: JobState[] = this.capabilities.tombstones ? ["waiting", "dead"] : ["waiting"];
    const unfinished = [...this.groups.values()].flatMap((group) => group.list(...holding));
    const latest = keepLatest ? selectLatest(this.sortByDate(this.stored)) : [];
    const byDate = this.sortByDate(this.stored).filter((event) => !isExpired(event));
    const excess = byDate.slice(0, Math.max(0, byDate.length - keep));
    if (this.capabilities.tombstones) {
      for (const event of excess) {
        if (latest.includes(event) || unfinished.includes(event) || this.#holdsRetainedState(event)) continue;
        event.isRemoved = !this.#hidesOther(event, this.stored);
      }
    } else {
      for (const event of this.stored.slice(0, this.stored.findLastIndex((event) => excess.includes(event)) + 1)) {
        if (unfinished.includes(event)) break;
        event.isRemoved = true;
      }
    }
    this.#removeExpired();
  }

  #removeExpired(): void {
    if (!this.capabilities.expiry) return;
    // Without tombstones, the removal of the first event would be a gap. Retained events are then kept elsewhere.
    const stays = (event: ModelEvent) =>
      this.#hidesOther(event, this.stored) ||
      (this.capabilities.tombstones ? this.#holdsRetainedState(event) : event === this.stored[0]);
    for (const event of this.stored.filter((event) => isExpired(event) && !stays(event))) event.isRemoved = true;
  }

  /** Sorts events by date. Without `backdating`, the bus dates events as they arrive. */
  sortByDate(events: ModelEvent[]): ModelEvent[] {
    return this.capabilities.backdating ? events.toSorted((a, b) => a.time + a.id < b.time + b.id ? -1 : 1) : events;
  }

  /** Returns the last retained event of each topic. */
  #listRetained(): ModelEvent[] {
    return selectLatest(this.sortByDate(this.capabilities.tombstones ? this.stored : this.log).filter(isRetained));
  }

  /** Whether an event is the last of its topic among some, and one of the others there has not expired. */
  #hidesOther(event: ModelEvent, events: ModelEvent[]): boolean {
    const ofTopic = this.sortByDate(events.filter(({ draft }) => draft.topic === event.draft.topic));
    return ofTopic.pop() === event && !ofTopic.every(isExpired);
  }

  /**
   * Whether an event is the retained state of its topic. An empty or expired event is needed only while it hides
   * another.
   */
  #holdsRetainedState(event: ModelEvent): boolean {
    if (!isRetained(event)) return false;
    if (event.draft.payload !== "" && !isExpired(event)) return this.#listRetained().includes(event);
    return this.#hidesOther(event, this.stored.filter(isRetained));
  }
}

/** A delivered event with whether the subscriber acknowledged it, or a gap. */
export type Receipt = { readonly event: ModelEvent; readonly isAcknowledged: boolean } | GapError;

/** A subscriber that resumes. It receives each event until it acknowledges it, or a gap if the event was removed. */
export class CursorModel {
  readonly #bus: BusModel;
  readonly #filters: readonly string[];
  readonly #replayed: ModelEvent[];
  /**
   * The stored events that are dated before the subscriber's `since`. A gap does not go by date, so it may concern
   * them.
   */
  readonly #tooOld: ModelEvent[];
  readonly #firstLive: number;
  readonly #handled = new Set<ModelEvent>();
  /** The number of the subscriber's events before its position. */
  #passed = 0;
  /** The index in the log that the subscriber's position has reached at least. No gap may end before it. */
  #minPosition: number;

  constructor(bus: BusModel, query: Query) {
    this.#bus = bus;
    this.#filters = query.filters;
    const wanted = bus.replay(query);
    const isByDate = typeof query.from === "object" && "since" in query.from;
    this.#replayed = isByDate ? bus.replay({ ...query, from: "start" }) : wanted;
    this.#tooOld = this.#replayed.filter((event) => !wanted.includes(event));
    for (const event of this.#tooOld) this.#handled.add(event);
    this.#firstLive = bus.log.length;
    this.#minPosition = bus.findMinPosition(query);
  }

  get #ahead(): ModelEvent[] {
    const live = this.#bus.log.slice(this.#firstLive).filter((event) => matches(this.#filters, event));
    return [...this.#replayed, ...live].slice(this.#passed);
  }

  /** Returns the events of the subscriber's next run. */
  listOwed(until: Query["until"]): ModelEvent[] {
    return this.#ahead.filter((event) => !event.isRemoved && !this.#handled.has(event) && isBefore(event, until));
  }

  /**
   * Takes the deliveries of a run, or the next ones of a live subscription.
   *
   * @param isCaughtUp whether the subscriber has read to the end of the log
   */
  receive(receipts: readonly Receipt[], isCaughtUp: boolean): void {
    const { log } = this.#bus;
    const ahead = this.#ahead;
    let reached = 0;
    let position = this.#minPosition;
    for (const receipt of receipts) {
      if (receipt instanceof Error) {
        const last = log.findLastIndex(({ id, isRemoved }) => isRemoved && id === receipt.until.id);
        assert(last !== -1, `a false gap: ${receipt.message}`);
        assert(last >= position, `a repeated gap, or one behind the subscriber: ${receipt.message}`);
        for (const event of this.#explainGap(receipt, last)) this.#handled.add(event);
        position = last + 1;
      } else {
        reached = ahead.indexOf(receipt.event) + 1;
        if (receipt.isAcknowledged) this.#handled.add(receipt.event);
        position = Math.max(position, log.indexOf(receipt.event) + 1);
      }
      // The next run resumes before an unacknowledged event, and so may repeat the gaps after it.
      if (this.listOwed(undefined).every((event) => log.indexOf(event) >= position)) this.#minPosition = position;
    }
    if (isCaughtUp) {
      reached = ahead.length;
      const lost = ahead.filter((event) => event.isRemoved && !this.#handled.has(event));
      assert.equal(lost[0]?.id, undefined, "a gap reports each removed event");
    }
    const firstUnhandled = ahead.slice(0, reached).findIndex((event) => !this.#handled.has(event));
    const handled = ahead.slice(0, firstUnhandled === -1 ? reached : firstUnhandled);
    this.#passed += handled.findLastIndex((event) => !this.#tooOld.includes(event)) + 1;
  }

  /** Returns the events that a gap stands for. It ends at the index `last` of the log. */
  #explainGap({ topics, message }: GapError, last: number): ModelEvent[] {
    const { log, capabilities } = this.#bus;
    const removed = this.#ahead.filter((event) => event.isRemoved && log.indexOf(event) <= last);
    // Without tombstones, a bus does not know the topics of removed events.
    assert(!capabilities.tombstones || removed.includes(log[last]), `a false gap: ${message}`);
    return removed.filter(({ draft }) => topics?.includes(draft.topic) ?? true);
  }
}

/**
 * Checks a read during which events were removed. The bus may have read some of those before, so each event that the
 * subscriber is owed must either have come, or be in a gap.
 *
 * @param removed the events that were removed during the read
 * @returns the owed events that have come
 */
export function checkOvertakenRead(
  owed: readonly ModelEvent[],
  removed: readonly ModelEvent[],
  receivedIds: ReadonlySet<string>,
  gaps: readonly GapError[],
): ModelEvent[] {
  for (const { until, message } of gaps) assert(removed.some(({ id }) => id === until.id), `a false gap: ${message}`);
  for (const { id, isRemoved, draft } of owed.filter(({ id }) => !receivedIds.has(id))) {
    const isReported = gaps.some(({ topics }) => topics?.includes(draft.topic) ?? true);
    assert(isRemoved && isReported, `${id} of ${draft.topic} was skipped without a gap`);
  }
  return owed.filter(({ id }) => receivedIds.has(id));
}

/** The methods with which a worker answers a job. */
export type Answer = "ack" | "retry" | "fail" | "release";

type JobState = "waiting" | "dead" | "done" | "expired";

/** The rules by which a group chooses among its waiting jobs. */
interface GroupRules {
  readonly order: WorkOrder;
  readonly hasPriorities: boolean;
}

/** A work group. Each matching event is a job. A worker gets one with the highest priority that the order allows. */
export class GroupModel {
  readonly filters: readonly string[];
  readonly #jobs = new Map<ModelEvent, { state: JobState; failures: number }>();
  /** The jobs that may be waiting for their backoff. */
  readonly #retried = new Set<ModelEvent>();
  readonly rules: GroupRules;

  constructor(filters: readonly string[], stored: readonly ModelEvent[], rules: GroupRules) {
    this.rules = rules;
    this.filters = filters;
    for (const event of stored) this.add(event);
  }

  add(event: ModelEvent): void {
    const state = isExpired(event) ? "expired" : "waiting";
    if (compileFilters(this.filters)(event.draft.topic)) this.#jobs.set(event, { state, failures: 0 });
  }

  list(...states: JobState[]): ModelEvent[] {
    return [...this.#jobs].filter(([, { state }]) => states.includes(state)).map(([event]) => event);
  }

  /** Takes a job that a worker has received, and its answer. Returns the job's event. */
  settle({ id, attempt }: { id: string; attempt: number }, answer: Answer, retries: number): ModelEvent {
    const [event, job] = [...this.#jobs].findLast(([event]) => event.id === id) ?? assert.fail(`${id} is not a job`);
    assert.deepEqual({ state: "waiting", failures: attempt - 1 }, job);
    this.#checkTurn(event);
    if (answer === "retry") this.#retried.add(event);
    if (answer === "retry") job.failures++;
    if (answer === "ack") job.state = "done";
    else if (answer === "fail" || job.failures > retries) job.state = "dead";
    return event;
  }

  #checkTurn(event: ModelEvent): void {
    const { order, hasPriorities } = this.rules;
    const lanes = Map.groupBy(
      this.list("waiting"),
      ({ id, draft: { topic } }) => ({ none: id, topic, id: topic.replace(/^[^:]+:/, ":") })[order],
    );
    const unblocked = Array.from(lanes.values(), ([first]) => first);
    assert(unblocked.includes(event), `${event.id} has overtaken a job of its ${order}`);
    if (!hasPriorities) return;
    const higher = unblocked.filter(({ draft }) => (draft.priority ?? 0) > (event.draft.priority ?? 0));
    assert.deepEqual(higher.filter((other) => !this.#retried.has(other)), [], "the highest priority comes first");
  }
}

/** Returns the headers that subscribers receive. */
export function listHeaders({ headers, priority }: Draft): Draft["headers"] {
  return priority === undefined ? headers : { ...headers, "job-priority": `${priority}` };
}

/** Whether an event matches one of the filters. An expired one matches none, so it is neither delivered nor a gap. */
export function matches(filters: readonly string[], event: ModelEvent): boolean {
  return compileFilters(filters)(event.draft.topic) && !isExpired(event);
}

/** Whether an event has expired. A copy expires with its original, and a late event as if it had been on time. */
function isExpired({ time, draft: { ttlMs = Infinity, due = time, time: originalTime = due } }: ModelEvent): boolean {
  return ttlMs === 0 || Date.parse(originalTime) + ttlMs <= Date.now();
}

function isBefore({ time }: ModelEvent, until: Query["until"]): boolean {
  return typeof until !== "object" || time < until.before;
}

function isDelayed({ due }: Draft): boolean {
  return due !== undefined && Date.parse(due) > Date.now();
}

/** Whether a draft concerns a schedule. With a key, a time that has passed concerns the waiting schedule, too. */
function isSchedule(draft: Draft): boolean {
  return draft.cron !== undefined || isDelayed(draft) ||
    (draft.due !== undefined && draft.key !== undefined);
}

/** Formats a deduplication key, which is scoped to its topic. */
function formatKey({ topic, key }: Draft): string {
  return JSON.stringify([topic, key]);
}

function isRetained({ draft }: ModelEvent): boolean {
  return draft.headers?.retain === "true";
}

function selectLatest(events: readonly ModelEvent[]): ModelEvent[] {
  return [...new Map(events.map((event) => [event.draft.topic, event])).values()];
}

function listCodes(rules: Record<string, (boolean | undefined)[]>): string[] {
  return Object.keys(rules).filter((code) => rules[code].includes(true));
}

/** Whether two events are copies with the same topic, time and id, from one bus or from a line and a link. */
function hasSameOrigin(...drafts: [Draft, Draft]): boolean {
  const [a, b] = drafts.map(({ topic, time, headers, via }) => {
    const [, bus, id] = headers?.["copy-of"]?.split(" ") ?? [];
    return { name: time && id && `${topic} ${time} ${id}`, bus, isLinked: via?.[0] === bus };
  });
  return a.name !== undefined && a.name === b.name &&
    (a.bus === b.bus || (a.bus === "-" && b.isLinked) || (b.bus === "-" && a.isLinked));
}
