/**
 * Counts the stored events of each retention rule. NATS knows neither the rules nor the sizes and expiries of events,
 * so this reads the headers of each event. It keeps only the totals of each chunk, and a later run reads only the
 * chunks that have changed.
 *
 * @module
 */
import { findExclusiveReplyTopic } from "../../../core/bus/request.ts";
import { findExpiry } from "../../../core/event/headers.ts";
import { compileFilters } from "../../../core/filter/filter.ts";
import { measureStoredEvent } from "../../store/event_table.ts";
import { hasLimit, type Rule } from "../../store/retention/rules.ts";
import type { Counts } from "../../store/summaries.ts";
import { isMarker, type StreamMessage } from "../message.ts";
import { StreamReplay } from "./replay.ts";
import type { Stream, StreamState } from "./stream.ts";

/** Maximum number of events in a chunk. NATS sends their headers in some 10 ms. */
const CHUNK_EVENTS = 1024;

/** The header in which the server reports the size of a payload that it has left out. */
const SIZE_HEADER = "Nats-Msg-Size";

/** A stored event, as retention needs it. */
export interface EventSummary extends Pick<StreamMessage, "sequence" | "storedAt"> {
  readonly topic: string;
  /** The bytes that count towards `maxBytes`. */
  readonly size: number;
  /** When the event expires, in milliseconds since 1970; `Infinity` if it never does. */
  readonly expires: number;
  /** When the event was first published. That is before `storedAt` if it was imported, copied or moved. */
  readonly time: string;
  /** The topic of the reply to a request, if no other request has it. */
  readonly replyTo: string | undefined;
}

/** The totals of a range of sequences. */
export interface Chunk {
  readonly after: number;
  until: number;
  /** Number of stored events. */
  events: number;
  /** The events of each rule that has a limit, with the first of them. An expired one counts only by its size. */
  readonly rules: Map<Rule, Counts & { readonly first: EventSummary }>;
  /** When to look for expired events, in milliseconds since 1970. */
  sweepAt: number;
}

/** The run that counts. */
export interface CountingRun {
  readonly stream: Stream;
  /** The time by which an event has expired, in milliseconds since 1970. */
  readonly now: number;
  /** Reads the events of the bus in a range of sequences, in batches. */
  read(range: Pick<Chunk, "after" | "until">): AsyncIterable<readonly EventSummary[]>;
}

/** The counts of one stream, from run to run. */
export class EventCounts {
  readonly rules: readonly Rule[];
  /** The chunks in their order. */
  chunks: Chunk[] = [];
  readonly #matchers: readonly ((topic: string) => boolean)[];
  #streamId: string | undefined;
  /** The sequence up to which the events have been counted. */
  #countedUntil = 0;

  constructor(rules: readonly Rule[]) {
    this.rules = rules;
    this.#matchers = rules.map(({ filters }) => compileFilters(filters));
  }

  /** Returns the rule that applies to a topic. */
  findRule(topic: string): Rule | undefined {
    return this.rules.find((_, at) => this.#matchers[at](topic));
  }

  /** Returns the counts of all events of a rule. */
  sum(rule: Rule): Counts {
    const total = { events: 0, size: 0 };
    for (const { rules } of this.chunks) {
      total.events += rules.get(rule)?.events ?? 0;
      total.size += rules.get(rule)?.size ?? 0;
    }
    return total;
  }

  /** Adds the events that have arrived, and subtracts those that other processes have removed. */
  async update(run: CountingRun, state: StreamState): Promise<void> {
    const { stream, now } = run;
    if (stream.id !== this.#streamId || state.last < this.#countedUntil) {
      [this.#streamId, this.#countedUntil, this.chunks] = [stream.id, 0, []];
    }
    this.chunks = this.chunks.filter(({ events, until }) => events > 0 && until >= state.first);
    const storedCount = this.chunks.length === 0 ? Infinity : await countEvents(stream, state);
    for await (const events of run.read({ after: this.#countedUntil, until: state.last })) {
      for (const event of events) this.#append(event, now);
    }
    this.#countedUntil = state.last;

    // Removed events must not push out others. Most likely, another process has removed the oldest ones of a rule.
    let surplus = this.chunks.reduce((sum, { events }) => sum + events, 0) - storedCount;
    if (surplus <= 0) return;
    for (const chunk of this.chunks.toSorted((a, b) => Math.sign(b.rules.size) - Math.sign(a.rules.size))) {
      const events = (await Array.fromAsync(run.read(chunk))).flat();
      surplus -= chunk.events - events.length;
      this.recount(chunk, events, now, now);
      if (surplus <= 0) return;
    }
  }

  /**
   * Replaces the totals of a chunk by those of the events that it still has.
   *
   * @param nextSweep when to look at the events again that have expired by `now`
   */
  recount(chunk: Chunk, events: readonly EventSummary[], now: number, nextSweep: number): void {
    chunk.rules.clear();
    chunk.events = 0;
    chunk.sweepAt = Infinity;
    for (const event of events) this.#add(chunk, event, now, nextSweep);
  }

  #append(event: EventSummary, now: number): void {
    let chunk = this.chunks.at(-1);
    if (chunk === undefined || chunk.events >= CHUNK_EVENTS) {
      chunk = { after: event.sequence - 1, until: 0, events: 0, rules: new Map(), sweepAt: Infinity };
      this.chunks.push(chunk);
    }
    this.#countedUntil = chunk.until = event.sequence;
    this.#add(chunk, event, now, now);
  }

  #add(chunk: Chunk, event: EventSummary, now: number, nextSweep: number): void {
    const isExpired = event.expires <= now;
    chunk.events++;
    chunk.sweepAt = Math.min(chunk.sweepAt, isExpired ? nextSweep : event.expires);
    const rule = this.findRule(event.topic);
    if (rule === undefined || !hasLimit(rule)) return;
    const counts = chunk.rules.getOrInsertComputed(rule, () => ({ events: 0, size: 0, first: event }));
    counts.events += isExpired ? 0 : 1;
    counts.size += event.size;
  }
}

/** Returns the number of a bus's events in a stream. If it shares the stream, newer events than the state may count. */
async function countEvents(stream: Stream, { count }: StreamState): Promise<number> {
  if (stream.isExclusive) return count;
  const replay = new StreamReplay(stream, stream.toFilterSubjects([">"]), { after: 0 });
  return await replay.countPending().finally(replay.close);
}

/** Reads the events of some subjects in a range of sequences, in batches. */
export async function* readSummaries(
  stream: Stream,
  subjects: readonly string[],
  { after, until }: Pick<Chunk, "after" | "until">,
  signal: AbortSignal | undefined,
): AsyncGenerator<EventSummary[]> {
  if (after >= until) return;
  const replay = new StreamReplay(stream, subjects, { after }, { headersOnly: true, signal });
  for await (const { messages } of replay.readBatches(until)) {
    yield messages.filter(({ event }) => !isMarker(event)).map(({ sequence, storedAt, event, lines }) => {
      const { topic, headers, via } = event;
      const length = Number(lines.findLast(([name]) => name === SIZE_HEADER)?.[1] ?? 0);
      const size = measureStoredEvent({ topic, headers, via, payload: { length } });
      const [time, expires] = [event.originalTime ?? event.time, findExpiry(event) ?? Infinity];
      return { sequence, storedAt, topic, size, expires, time, replyTo: findExclusiveReplyTopic(headers) };
    });
  }
}
