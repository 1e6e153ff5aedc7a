/** Performs the steps of one run on a bus and on the model, and compares their answers. */
import assert from "node:assert/strict";
import type { Published, RawBus, RawSubscribeOptions, RawSubscription } from "../../core/bus/bus.ts";
import type { CursorStore } from "../../core/bus/position/cursor_store.ts";
import type { StartPosition } from "../../core/bus/position/position.ts";
import type { GapError } from "../../core/event/errors.ts";
import type { RawEvent } from "../../core/event/event.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import type { Access, Store } from "../backend.ts";
import { awaitReady, REJECT_ON_LOSS, take, takeJob } from "../support/reading.ts";
import {
  BusModel,
  checkOvertakenRead,
  CursorModel,
  type Draft,
  GroupModel,
  listHeaders,
  matches,
  type ModelEvent,
  type Query,
  type Receipt,
} from "./bus_model.ts";
import { compareCounts } from "./counts.ts";
import { PAST_TIMES, type QueryPlan, type Step, type Steps, TOPICS } from "./steps.ts";

const RETRIES = 1;

/** The bus of a run. */
export interface Subject {
  /** An empty store, or a bus that stores no events. A restart leaves such a bus open. */
  readonly source: Store | RawBus;
  readonly access: Access;
  readonly hasRetained: boolean;
  /** Whether an id is only a time and a topic, so that a copy can get the id of a removed event. */
  readonly reusesIds: boolean;
}

/** The objects that a restart replaces. */
interface Session {
  readonly bus: RawBus;
  /** The client of the server, or the bus itself. */
  readonly client: RawBus;
  readonly resources: AsyncDisposableStack;
  readonly followers: Follower[];
}

/** A live subscription. */
interface Follower {
  readonly filters: readonly string[];
  readonly events: RawSubscription;
  readonly model: CursorModel;
  /** The deliveries that the model has yet to check. */
  readonly receipts: Receipt[];
  /** The ids that may come first, since `from: "now"` can begin a moment early. */
  readonly earlyIds: Set<string>;
}

/** Runs steps. Rejects at the first difference between the bus and the model. */
export async function runSteps(subject: Subject, steps: readonly Step[]): Promise<void> {
  await using driver = new Driver(subject, await openSession(subject));
  for (const step of steps) await driver.perform(step);
  await driver.finish();
}

async function openSession({ source, access }: Subject): Promise<Session> {
  await using resources = new AsyncDisposableStack();
  const bus = "subscribe" in source ? source : resources.use(source.open());
  const server = await access.serve(bus, 0);
  resources.defer(async () => void await server.close());
  const client = access.connect(bus, server.port);
  if (client !== bus) resources.use(client);
  await client.ping();
  return { bus, client, resources: resources.move(), followers: [] };
}

class Driver implements AsyncDisposable {
  readonly #subject: Subject;
  readonly #model: BusModel;
  readonly #cursors = new Map<string, { query: Query; store: CursorStore; model: CursorModel }>();
  #session: Session;
  /** The length of the log at the last restart or live delivery. No `from: "now"` may begin before that. */
  #earliestNow = 0;

  constructor(subject: Subject, session: Session) {
    this.#subject = subject;
    this.#session = session;
    this.#model = new BusModel(session.client.capabilities);
  }

  perform([kind, values]: Step): Promise<void> {
    switch (kind) {
      case "publish":
        return this.#publish(values);
      case "burst":
        return this.#publishAtOnce(values);
      case "read":
        return this.#read(this.#resolve(values));
      case "follow":
        return this.#follow({ ...this.#resolve(values), until: undefined });
      case "resume":
        return this.#resume(values);
      case "work":
        return this.#work(values);
      case "prune":
        return this.#prune(values);
      case "overtake":
        return this.#overtake(values);
      case "count":
        return compareCounts(this.#session.bus, this.#model, values);
      case "cancel":
        return this.#cancel(values);
      case "restart":
        return this.#restart();
    }
  }

  /** Compares all that the steps have left unread. */
  async finish(): Promise<void> {
    // A follower would receive a surplus event before these.
    for (const topic of TOPICS) await this.#publish({ topic, payload: "end" });
    await this.#read({ filters: [">"], from: "start", until: "now", resumable: true });
    if (this.#subject.hasRetained) await this.#read({ filters: [">"], from: "retained", until: "now" });
    for (const { query, store, model } of this.#cursors.values()) {
      await this.#compareRun(model, { ...query, until: "now", cursor: store });
    }
    await this.#compareGroups();
    const format = ({ id, time }: Published) => `${id} ${time}`;
    const listed = this.#model.capabilities.scheduling && await this.#later?.list();
    if (listed) assert.deepEqual(listed.map(format).sort(), [...this.#model.scheduled.values()].map(format).sort());
  }

  get #later(): RawBus["later"] {
    return this.#session.client.later ?? this.#session.bus.later;
  }

  async #cancel(number: number): Promise<void> {
    const [name, schedule] = [...this.#model.scheduled][number] ?? [];
    if (schedule !== undefined && await this.#later?.cancel(schedule.id)) this.#model.scheduled.delete(name);
    else assert(schedule === undefined || this.#later === undefined, "a waiting schedule can be cancelled");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#session.resources.disposeAsync();
  }

  async #publish(generated: Draft): Promise<void> {
    const draft = this.#model.findAttempt(generated)?.draft ?? generated;
    const { topic, payload, ...options } = draft;
    const publish = () => this.#session.client.publish(topic, payload, options);
    const errors = this.#model.listPublishErrors(draft);
    if (errors.length > 0) return await assertRefused(publish, errors);
    const mayReuseId = this.#subject.reusesIds && this.#model.collidesWithRemoved(draft);
    // A cursor or a group may take such a copy for a repeat: see docs/guarantees.md.
    if (mayReuseId && this.#cursors.size + this.#model.groups.size > 0) return;
    // A backdated copy may overtake the events that no reader has seen.
    if (options.time !== undefined && this.#model.capabilities.backdating) await this.#listStoredIds({ last: 1 });
    const event = this.#model.publish(draft, await publish());
    if (event !== undefined && !mayReuseId) {
      assert.equal(this.#model.log.find(({ id }) => id === event.id), event, "the id of a removed event is not reused");
    }
    await this.#compareLive(event);
  }

  async #publishAtOnce(drafts: readonly Draft[]): Promise<void> {
    const model = this.#model;
    // The numbers of a producer would have to name equal events.
    const valid = drafts.map((draft) => ({ ...draft, producer: undefined }))
      .filter((draft) => model.listPublishErrors(draft).length === 0);
    const answers = await Promise.all(
      valid.map(({ topic, payload, ...options }) => this.#session.client.publish(topic, payload, options)),
    );
    for (const [index, draft] of valid.entries()) await this.#compareLive(model.publish(draft, answers[index]));
  }

  async #compareLive(event: ModelEvent | undefined): Promise<void> {
    if (event === undefined) return;
    for (const { filters, events, model, receipts, earlyIds } of this.#session.followers) {
      if (!matches(filters, event)) continue;
      earlyIds.delete(event.id);
      let received = await take(events, 1);
      while (earlyIds.delete(received[0]?.id)) received = await take(events, 1);
      earlyIds.clear();
      this.#compareEvents(received, [event]);
      model.receive([...receipts.splice(0), { event, isAcknowledged: true }], true);
      this.#earliestNow = this.#model.log.length;
    }
  }

  async #read(query: Query): Promise<void> {
    if (await this.#checkRefusal(query)) return;
    await this.#compareRun(new CursorModel(this.#model, query), query);
  }

  async #follow(query: Query): Promise<void> {
    if (await this.#checkRefusal(query)) return;
    const { filters, from } = query;
    const { client, resources, followers } = this.#session;
    const model = new CursorModel(this.#model, query);
    const early = from === "now" ? this.#model.log.slice(this.#earliestNow) : [];
    const earlyIds = new Set(early.map(({ id }) => id));
    const receipts: Receipt[] = [];
    const onGap = (gap: GapError) => {
      if (!early.some(({ id }) => id === gap.until.id)) receipts.push(gap);
    };
    resources.defer(() => model.receive(receipts, false));
    const events = await awaitReady(resources.use(client.subscribe(filters, { ...query, onGap })));
    const expected = model.listOwed(undefined);
    const received: RawEvent[] = [];
    for (const event of expected) {
      received.push(...await take(events, 1));
      receipts.push({ event, isAcknowledged: true });
    }
    this.#compareEvents(received, expected, from);
    model.receive(receipts.splice(0), false);
    followers.push({ filters, events, model, receipts, earlyIds });
  }

  async #resume({ name, plan, acks, toEnd }: Steps["resume"]): Promise<void> {
    const query = { ...this.#resolve(plan), resumable: true };
    let cursor = this.#cursors.get(name);
    if (cursor === undefined) {
      let saved: string | undefined;
      const store = { load: () => saved, save: (text: string) => void (saved = text) };
      if (await this.#checkRefusal(query, store)) return;
      cursor = { query, store, model: new CursorModel(this.#model, { ...query, until: undefined }) };
      this.#cursors.set(name, cursor);
    }
    await this.#compareRun(cursor.model, { ...cursor.query, until: query.until, cursor: cursor.store }, acks, toEnd);
  }

  async #work({ name, filters, from, order, answers }: Steps["work"]): Promise<void> {
    const { capabilities, groups, stored } = this.#model;
    // No capability names the orders, but each bus with priorities has them.
    const rules = { order: capabilities.priority ? order : "none", hasPriorities: capabilities.priority };
    const group = groups.get(name) ?? new GroupModel(filters, from === "start" ? stored : [], rules);
    const work = async () => {
      await using jobs = this.#session.client.work(name, group.filters, {
        from,
        order: group.rules.order,
        retries: RETRIES,
        backoffMs: [1, 1],
      });
      await jobs.ready;
      for (const answer of answers) {
        if (group.list("waiting").length === 0) break;
        const job = await takeJob(jobs);
        this.#compareEvents([job], [group.settle(job, answer, RETRIES)]);
        await job[answer]();
      }
    };
    const isSupported = capabilities.work && (capabilities.replay || from === "now");
    if (!isSupported) return await assertRefused(work, ["unsupported"]);
    groups.set(name, group);
    await work();
    await this.#compareGroups();
  }

  async #prune(step: Steps["prune"]): Promise<void> {
    const { source } = this.#subject;
    const ids = this.#model.sortByDate(this.#model.stored).map(({ id }) => id);
    if ("subscribe" in source || ids.length <= step.keep) return;
    const keepLatest = step.keepLatest && this.#model.capabilities.tombstones;
    const latest = await this.#listStoredIds("latest");
    await source.remove(ids, ids.length - step.keep, { keepLatest });
    for (const id of await this.#listStoredIds("latest")) assert(latest.includes(id), `${id} is the latest again`);
    this.#model.prune(step.keep, keepLatest);
    assert.deepEqual(await this.#listStoredIds(), this.#model.stored.map(({ id }) => id));
  }

  async #overtake({ backlog, before, during, keep, isLive, resumable }: Steps["overtake"]): Promise<void> {
    if ("subscribe" in this.#subject.source) return;
    const model = this.#model;
    const { client, bus } = this.#session;
    await this.#publishAtOnce([...Array<Draft>(backlog).fill({ topic: "backlog", payload: "" }), ...before]);
    const query: Query = { filters: [">"], from: "start", resumable: resumable || client !== bus };
    const owed = model.replay(query);
    const firstLive = model.log.length;
    const gaps: GapError[] = [];
    const onGap = (gap: GapError) => gaps.push(gap);
    await using events = client.subscribe(">", { ...query, until: isLive ? undefined : "now", onGap });
    const received = await take(events, 1);

    await this.#publishAtOnce(during);
    const { stored } = model;
    await this.#prune({ keep, keepLatest: false });
    await this.#publish({ topic: TOPICS[0], payload: "last" });

    if (isLive) owed.push(...model.log.slice(firstLive).filter((event) => matches(query.filters, event)));
    else received.push(...await take(events, Infinity));
    while (isLive && received.at(-1)?.id !== owed.at(-1)?.id) received.push(...await take(events, 1));
    const removed = stored.filter(({ isRemoved }) => isRemoved);
    this.#compareEvents(received, checkOvertakenRead(owed, removed, new Set(received.map(({ id }) => id)), gaps));
  }

  async #restart(): Promise<void> {
    await this.#session.resources.disposeAsync();
    this.#session = await openSession(this.#subject);
    this.#earliestNow = this.#model.log.length;
  }

  #resolve(plan: QueryPlan): Query {
    const { client, bus } = this.#session;
    const until = plan.end === undefined ? "now" : { before: this.#pickTime(plan.end) };
    // The client of a server is always resumable, since it may have to reconnect.
    return {
      filters: plan.filters,
      from: this.#resolveStart(plan),
      until,
      resumable: plan.resumable || client !== bus,
    };
  }

  #resolveStart({ from, anchor, last }: QueryPlan): StartPosition {
    const { stored, log, capabilities } = this.#model;
    // With backdating, the id of a removed event does not show when it arrived.
    const anchors = capabilities.backdating ? stored : log;
    const id = anchors.at(anchor % anchors.length)?.id;
    if (from === "since") return { since: this.#pickTime(anchor) };
    if (from === "after") return id === undefined ? "start" : { after: id };
    if (from === "last") return { last };
    if (from === "last-before") return { last, before: id };
    return from === "retained" && !this.#subject.hasRetained ? "now" : from;
  }

  #pickTime(number: number): string {
    const times = [...this.#model.log.map(({ time }) => time), PAST_TIMES[1]];
    return times[number % times.length];
  }

  async #listStoredIds(from: StartPosition = "start"): Promise<string[]> {
    await using events = this.#session.bus.subscribe(">", {
      from,
      until: "now",
      resumable: true,
      includeExpired: true,
      ...REJECT_ON_LOSS,
    });
    return (await take(events, Infinity)).map(({ id }) => id);
  }

  /** Returns whether the model refuses a subscription. If so, checks that the bus does. */
  async #checkRefusal(query: Query, cursor?: CursorStore): Promise<boolean> {
    const errors = this.#model.listSubscribeErrors(query, cursor !== undefined);
    if (errors.length === 0) return false;
    await assertRefused(async () => {
      await using _events = await awaitReady(this.#session.client.subscribe(query.filters, { ...query, cursor }));
    }, errors);
    return true;
  }

  /** Compares the events and the gaps of a subscription that ends. */
  async #compareRun(model: CursorModel, query: Query & RawSubscribeOptions, acks: boolean[] = [], toEnd = true) {
    const expected = model.listOwed(query.until).slice(0, toEnd ? Infinity : acks.length);
    const receipts: Receipt[] = [];
    const received: RawEvent[] = [];
    const onGap = (gap: Receipt) => receipts.push(gap);
    await using events = this.#session.client.subscribe(query.filters, { ...query, ack: "manual", onGap });
    await events.ready;
    for (let index = 0; toEnd || index < expected.length; index++) {
      const [event] = await take(events, 1);
      if (event === undefined) break;
      const isAcknowledged = acks[index] ?? true;
      if (isAcknowledged) await event.ack();
      received.push(event);
      receipts.push({ event: expected[index], isAcknowledged });
    }
    this.#compareEvents(received, expected, query.from);
    model.receive(receipts, toEnd);
  }

  #compareEvents(received: readonly RawEvent[], expected: readonly ModelEvent[], from?: StartPosition): void {
    const actual = received.map((event) => {
      const { id, time, originalTime, topic, via } = event;
      // A bus may add, complete or omit the origin.
      const { "ttl-ms": ttl, "copy-of": origin, ...others } = event.headers ?? {};
      const headers = (ttl ?? origin) === undefined ? event.headers : omitEmpty(others);
      // A bus subtracts the time since the event was due, and a hub the time for which its client has queued it.
      const { due = time } = expected.find((it) => it.id === id)?.draft ?? {};
      const ttlHours = ttl && toHours(Number(ttl) + Date.parse(time) - Date.parse(due));
      return { id, time, originalTime, topic, payload: event.text(), headers, via, ttlHours };
    });
    const wanted = expected.map(({ id, time, draft }) => {
      const { topic, payload, via } = draft;
      const { "copy-of": _origin, ...headers } = listHeaders(draft) ?? {};
      const originalTime = this.#model.capabilities.backdating ? undefined : draft.time;
      const ttlHours = draft.ttlMs && toHours(draft.ttlMs);
      return { id, time, originalTime, topic, payload, headers: omitEmpty(headers), via: omitEmpty(via), ttlHours };
    });
    // Retained events come in any order.
    if (from === "retained") assert.deepEqual(new Set(actual), new Set(wanted));
    else assert.deepEqual(actual, wanted);
  }

  async #compareGroups(): Promise<void> {
    if (this.#model.groups.size === 0) return;
    const statuses = await this.#session.client.groups?.list() ?? [];
    const actual = statuses.map(({ name, jobs, done, expired }) => {
      return { name, waiting: jobs.waiting + jobs.retrying, running: jobs.running, dead: jobs.dead, done, expired };
    });
    const expected = Array.from(this.#model.groups, ([name, group]) => {
      const states = ["waiting", "dead", "done", "expired"] as const;
      return { name, running: 0, ...Object.fromEntries(states.map((state) => [state, group.list(state).length])) };
    });
    assert.deepEqual(actual, expected.sort((a, b) => a.name < b.name ? -1 : 1));
  }
}

function toHours(milliseconds: number): number {
  return Math.round(milliseconds / 3_600_000);
}

function omitEmpty<Value extends object>(value: Value | undefined): Value | undefined {
  return Object.keys(value ?? {}).length === 0 ? undefined : value;
}

function assertRefused(action: () => Promise<unknown>, codes: readonly string[]): Promise<void> {
  return assert.rejects(action, (error) => error instanceof BusError && codes.includes(error.code), codes.join(" or "));
}
