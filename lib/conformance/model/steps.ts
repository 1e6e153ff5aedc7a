/** Generates the steps of a run. Each set of values is small, so that topics, times and ids often collide. */
import type { WorkOrder } from "../../core/work/work.ts";
import type { Answer, Draft } from "./bus_model.ts";
import * as fc from "./fast_check.ts";

/** The topics of all events. Each filter matches one at least. */
export const TOPICS = ["a.x", "a.y", "order:1", "a.paid:1", "order:1.x", "a.paid:1.x", "sensor"];

/** The times of copies. */
export const PAST_TIMES = [1, 2, 3].map((day) => `2020-01-0${day}T00:00:00.000000000Z`);

const START_KINDS = ["start", "now", "latest", "retained", "since", "after", "last", "last-before"] as const;

/** A subscription. Ids and times are not known yet, so `anchor` and `end` pick events by number. */
export interface QueryPlan {
  readonly filters: readonly string[];
  readonly from: typeof START_KINDS[number];
  readonly anchor: number;
  readonly last: number;
  readonly end: number | undefined;
  readonly resumable: boolean;
}

/** The arguments of each kind of step. */
export interface Steps {
  publish: Draft;
  /** Publishes without waiting for each event. */
  burst: Draft[];
  read: QueryPlan;
  follow: QueryPlan;
  /** Reads with a cursor. `acks` has an element for each event to take; with `toEnd`, the rest is acknowledged. */
  resume: { name: string; plan: QueryPlan; acks: boolean[]; toEnd: boolean };
  work: { name: string; filters: readonly string[]; from: "start" | "now"; order: WorkOrder; answers: Answer[] };
  prune: { keep: number; keepLatest: boolean };
  /** Publishes `before`, begins a read of all events, and publishes `during` and prunes while that is half done. */
  overtake: { backlog: number; before: Draft[]; during: Draft[]; keep: number; isLive: boolean; resumable: boolean };
  /** Compares the counts of the topics that match, the totals and the catalog. Only for a bus that has all of them. */
  count: readonly string[];
  /** Cancels a schedule, which it picks by number. */
  cancel: number;
  restart: null;
}

/** One step of a run. */
export type Step = { [Kind in keyof Steps]: readonly [Kind, Steps[Kind]] }[keyof Steps];

/** Generates one of the values once in `period` times, and otherwise `undefined`. */
export function pickRarely<const Value>(period: number, ...values: Value[]): fc.Arbitrary<Value | undefined> {
  return fc.oneof({ weight: period - 1, arbitrary: fc.constant(undefined) }, fc.constantFrom(...values));
}

const producerIds = ["i", "é /"];
const producer = pickRarely(
  5,
  ...producerIds.flatMap((id) => [0, 1, 2].map((sequence) => ({ id, sequence, oldest: 0 }))),
);

/** @param rarity one in this many events gets each option that often keeps an event from subscribers */
function generateDraft(rarity: number): fc.Arbitrary<Draft> {
  return fc.record({
    topic: fc.constantFrom(...TOPICS),
    payload: fc.constantFrom("1", "", "é\n"),
    headers: pickRarely<Draft["headers"]>(2, { retain: "true" }, { retain: "true", a: "b" }, { a: "c" }, {}),
    priority: pickRarely(3, -2, -1, 0, 1, 2, 100, 0.5),
    time: pickRarely(2, ...PAST_TIMES),
    origin: pickRarely(2, "- 2", ...["-", "0".repeat(32), "1".repeat(32)].map((bus) => `${bus} "1-streamofnats"`)),
    via: pickRarely(6, ["0".repeat(32)], ["1".repeat(32), "2".repeat(32)], [], ["nowhere"]),
    key: pickRarely(3, "i", "i", "é /", ""),
    keyForMs: pickRarely(rarity, 30 * 86_400_000),
    producer,
    // An hour has passed only for a copy, or an event that was due long ago.
    ttlMs: pickRarely(4, 0, 3_600_000, 1e13),
    sync: pickRarely(rarity, false, true),
    due: pickRarely(rarity, PAST_TIMES[0], "2100-01-01T00:00:00Z"),
    cron: pickRarely(rarity, "0 3 29 2 *"),
    timeZone: pickRarely(2 * rarity, "Antarctica/Troll"),
  }).map(({ origin, ...draft }) => {
    if (origin === undefined || draft.time === undefined || draft.key !== undefined) return draft;
    return { ...draft, headers: { ...draft.headers, "copy-of": `${draft.time} ${origin}` } };
  });
}

/** Schedules with few topics and keys, so that they often replace each other. */
const keyedSchedule = fc.record<Draft>({
  topic: fc.constantFrom(TOPICS[0], TOPICS[1]),
  payload: fc.constantFrom("1", "2"),
  key: fc.constant("i"),
  producer,
  due: fc.constantFrom(PAST_TIMES[0], "2100-01-01T00:00:00Z", "2101-01-01T00:00:00Z", undefined),
}).map((draft) => draft.due === undefined ? { ...draft, cron: "0 3 29 2 *" } : draft);

const filters = fc.constantFrom(
  [">"],
  ["*"],
  ["a.*"],
  ["order:*"],
  ["a.paid:*", "order:*.x"],
  ["a.x", "sensor"],
  ["a.>", "*.x"],
  ["a.x", "a.x"],
);
const name = fc.constantFrom("one", "two");
const order = fc.constantFrom<WorkOrder>("none", "topic", "id");
const answers = fc.array(fc.constantFrom<Answer>("ack", "retry", "fail", "release"), { maxLength: 5 });
const plan = generatePlan(filters, 30, 4);

/**
 * Generates subscriptions.
 *
 * @param maxAnchor the highest number by which one picks an event
 * @param maxLast the most events that one counts back from the end
 */
export function generatePlan(
  filters: fc.Arbitrary<readonly string[]>,
  maxAnchor: number,
  maxLast: number,
): fc.Arbitrary<QueryPlan> {
  return fc.record({
    filters,
    from: fc.constantFrom(...START_KINDS),
    anchor: fc.nat(maxAnchor),
    last: fc.integer({ min: 1, max: maxLast }),
    end: fc.option(fc.nat(maxAnchor), { nil: undefined, freq: 2 }),
    resumable: fc.boolean(),
  });
}

const burst = fc.array(generateDraft(40).map((draft) => ({ ...draft, time: undefined })), { maxLength: 5 });
const fewTopics = fc.array(fc.record({ topic: fc.constantFrom(TOPICS[0], TOPICS[1]), payload: fc.constant("1") }), {
  minLength: 2,
  maxLength: 5,
});
const overtake = fc.record({
  // A bus reads ahead of its subscriber. The longer backlog has more events than that.
  backlog: fc.constantFrom(0, 260),
  before: fewTopics,
  during: fewTopics,
  keep: fc.nat(2),
  isLive: fc.boolean(),
  resumable: fc.boolean(),
});

/** Returns a kind of step as a choice for `fc.oneof`. */
export function weighStep<Kind extends keyof Steps>(
  weight: number,
  kind: Kind,
  values: fc.Arbitrary<Steps[Kind]>,
): { weight: number; arbitrary: fc.Arbitrary<[Kind, Steps[Kind]]> } {
  return { weight, arbitrary: fc.tuple(fc.constant(kind), values) };
}

const step: fc.Arbitrary<Step> = fc.oneof(
  weighStep(12, "publish", generateDraft(40)),
  weighStep(3, "publish", generateDraft(3)),
  weighStep(3, "publish", keyedSchedule),
  weighStep(1, "cancel", fc.nat(3)),
  weighStep(1, "burst", burst),
  weighStep(6, "read", plan),
  weighStep(1, "follow", plan),
  weighStep(
    4,
    "resume",
    fc.record({ name, plan, acks: fc.array(fc.boolean(), { maxLength: 4 }), toEnd: fc.boolean() }),
  ),
  weighStep(1, "work", fc.record({ name, filters, from: fc.constantFrom("start", "now"), order, answers })),
  weighStep(2, "prune", fc.record({ keep: fc.nat(6), keepLatest: fc.boolean() })),
  weighStep(1, "overtake", overtake),
  weighStep(1, "restart", fc.constant(null)),
);

/** The steps of one run. */
export const steps: fc.Arbitrary<Step[]> = fc.noBias(fc.array(step, { maxLength: 80, size: "max" }));
