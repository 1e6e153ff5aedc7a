/**
 * A subscription to a Redis stream: a position in it. While it keeps up, it receives the events of the follower.
 * Otherwise it reads the stream by itself until it has caught up. A slow reader takes the memory of a page or two, and
 * loses nothing.
 *
 * @module
 */
import type { SubscribeOptions } from "../../../bus/bus.ts";
import type { GapError } from "../../../bus/errors.ts";
import type { BusEvent } from "../../../bus/event/event.ts";
import { withinLimit } from "../../../bus/event/payload.ts";
import type { Position, StartPosition } from "../../../bus/position/position.ts";
import { type Arrival, PulledSubscription, queuedBytes } from "../../../bus/subscription/subscription.ts";
import { compileFilters, isLiteral } from "../../../filter/filter.ts";
import { Queue } from "../../../internal/async/queue.ts";
import type { RedisServer } from "../redis_server.ts";
import { itemsOf, type Reply, textOf } from "../reply.ts";
import { eventsById } from "./entry.ts";
import type { FollowerListener, StreamFollower } from "./follower.ts";
import { BEFORE_FIRST, idAtTime, idBefore, isAfterId, LAST_ID } from "./id.ts";
import type { StreamKeys } from "./keys.ts";
import { positionAfterGap, StreamReader } from "./reader.ts";
import { streamStart } from "./start.ts";

/** Maximum bytes of events that wait for the subscriber, besides those of one page. */
const MAX_AHEAD_BYTES = 1024 * 1024;

/** The parts of the bus that a subscription uses. */
export interface StreamSource {
  readonly server: RedisServer;
  readonly keys: StreamKeys;
  /** Adds a listener to the follower, which starts if it is not there. */
  follow(listener: FollowerListener, filters: readonly string[]): StreamFollower;
  /** The newest event that this bus has published. A subscription with `from: "now"` begins after it. */
  readonly published: string;
}

/** Reads the events of a stream. */
export class StreamSubscription extends PulledSubscription implements FollowerListener {
  readonly #filters: readonly string[];
  readonly #options: SubscribeOptions;
  readonly #matches: (topic: string) => boolean;
  readonly #onEnd: () => void;
  readonly #ahead = new Queue<{ readonly arrival: Arrival; position: Position }>();
  #aheadBytes = 0;
  #reader: StreamReader | undefined;
  #address = "";
  #follower: StreamFollower | undefined;
  /** The entry up to which all events are in the queue, or have been there. */
  #after = BEFORE_FIRST;
  /** Whether the subscriber knows that entry. */
  #isKnown = false;
  /** Whether the server may have lost that entry since. */
  #isDoubtful = false;
  /** Whether the follower brings the events after it. */
  #isLive = false;
  #position: Position | undefined;
  /** Is called when the subscriber has taken events, so that there is room for more. */
  #room: (() => void) | undefined;
  /** Whether all events up to the end of the subscription have been read. */
  #isWhole = false;
  #hasEnded = false;

  /**
   * @param filters the filters, which have been checked
   * @param options options of the subscription
   * @param onEnd is called once when the subscription has ended
   */
  constructor(filters: readonly string[], options: SubscribeOptions, onEnd: () => void) {
    super(options);
    this.#filters = filters;
    this.#options = options;
    this.#matches = compileFilters(filters);
    this.#onEnd = onEnd;
  }

  /** Starts to deliver events, when the bus is connected. */
  async begin(source: StreamSource, from: Exclude<StartPosition, "retained">): Promise<void> {
    if (this.#hasEnded) return;
    const { server, keys, published } = source;
    this.#address = server.address.shown;
    const reader = this.#reader = new StreamReader(server, keys);
    const { until } = this.#options;
    const isPast = this.isPast;
    if (!isPast) {
      this.#follower = source.follow(this, this.#filters);
      await this.#follower.started;
    }
    const last = this.#follower?.reached ?? (await reader.state(this.#isWanted)).last;
    // Use the end time even if it is in the future. The stream may already hold events dated after it: the server's
    // clock may be ahead.
    const end = typeof until === "object" ? idAtTime(until.before) : "";
    if (from === "latest") {
      this.#after = last;
      this.begun();
      // While the last events are read, a topic may get a newer one. A live subscription delivers it later, with the
      // live events. A subscription that is not live returns it here, in place of the earlier one.
      const newest = isPast ? LAST_ID : last;
      for await (const event of latestEvents(source, this.#filters, newest, this.#isWanted)) {
        this.#put(event, event.id);
        this.wake();
        await this.#hasRoom();
      }
    } else if (from === "now") {
      // A replica that has replaced the server may lack the event that this bus published last.
      const isReached = !isAfterId(published, last) ||
        isAfterId(published, (await reader.state(this.#isWanted)).last);
      this.#position = this.#after = isReached ? last : published;
      this.begun();
    } else {
      const part = { reader, matches: this.#matches, before: end, isWanted: this.#isWanted };
      const { after, isKnown, position } = await streamStart(part, from);
      this.#after = after;
      this.#isKnown = this.#isDoubtful = isKnown;
      this.#position = position;
      this.begun();
    }
    await this.#read(isPast ? end === "" || isAfterId(end, last) ? last : idBefore(end) : undefined);
  }

  readonly #isWanted = (): boolean => !this.#hasEnded;

  override get position(): Position | undefined {
    this.#passFollowed();
    return this.#position;
  }

  protected override get isDrained(): boolean {
    return this.#isWhole;
  }

  override get caughtUp(): boolean {
    return super.caughtUp === true && this.#isLive && !isAfterId(this.#after, this.#reached);
  }

  arrived(arrival: Arrival, id: string, previous: string, turn: Promise<void> | undefined): void {
    if (!this.#isLive || !isAfterId(id, this.#after)) return;
    if (isAfterId(previous, this.#after)) this.#pass(previous);
    this.#after = id;
    this.#isKnown = true;
    this.#put(arrival, id);
    if (this.#aheadBytes > MAX_AHEAD_BYTES) this.#readSoon();
    this.wakeIn(turn);
  }

  missed(gap: GapError, previous: string): void {
    // A subscription that is ahead of the follower may have read these events before they were removed.
    if (!this.#isLive || isAfterId(this.#after, previous)) {
      this.#isDoubtful = true;
      this.#reader?.forgetNext();
      if (!this.#isLive) return;
      this.#isKnown = true;
      return this.#readSoon();
    }
    this.#after = this.#reached;
    this.#put(gap, this.#after);
    this.wake();
  }

  protected take(): BusEvent | undefined {
    const next = this.#ahead.shift();
    if (next === undefined) {
      if (this.#isLive && this.isPast) this.#readRest();
      return undefined;
    }
    const { arrival, position } = next;
    this.#position = position;
    this.#aheadBytes -= queuedBytes(arrival);
    if (this.#aheadBytes <= MAX_AHEAD_BYTES / 2) this.#room?.();
    if (arrival instanceof Error) throw arrival;
    return arrival;
  }

  protected release(): void {
    this.#passFollowed();
    this.#hasEnded = true;
    this.#isLive = false;
    this.#ahead.clear();
    this.#room?.();
    this.#follower?.leave(this, this.#filters);
    this.#onEnd();
  }

  #put(arrival: Arrival, position: Position): void {
    this.#ahead.push({ arrival, position });
    this.#aheadBytes += queuedBytes(arrival);
  }

  /** Moves the position past an entry that does not match. Otherwise its removal would be a gap after a resume. */
  #pass(id: string): void {
    const { last } = this.#ahead;
    if (last === undefined) this.#position = id;
    else last.position = id;
  }

  /** Passes the entries that the follower has read since the last match. */
  #passFollowed(): void {
    if (!this.#isLive || !isAfterId(this.#reached, this.#after)) return;
    this.#after = this.#reached;
    this.#pass(this.#after);
  }

  get #reached(): string {
    return this.#follower?.reached ?? BEFORE_FIRST;
  }

  /** Waits until the subscriber has taken enough events. */
  async #hasRoom(): Promise<void> {
    if (this.#aheadBytes > MAX_AHEAD_BYTES && !this.#hasEnded) await new Promise<void>((done) => this.#room = done);
    this.#room = undefined;
  }

  /** Reads the last stored events of a subscription whose end was in the future when it began. */
  #readRest(): void {
    this.#passFollowed();
    // The server may have sent them before the last events were published.
    this.#reader?.forgetNext();
    const { until } = this.#options;
    this.#readSoon(typeof until === "object" ? idBefore(idAtTime(until.before)) : undefined);
  }

  #readSoon(last?: string): void {
    this.#isLive = false;
    this.#read(last).catch((error) => this.fail(error));
  }

  /**
   * Reads stored events until the subscription has caught up with the follower.
   *
   * @param last the last entry to read, where the subscription ends
   */
  async #read(last?: string): Promise<void> {
    for (;;) {
      await this.#hasRoom();
      if (this.#hasEnded || this.#reader === undefined) return;
      const reached = last ?? this.#reached;
      if (!this.#isDoubtful && !isAfterId(reached, this.#after)) {
        if (last !== undefined) break;
        this.#isLive = true;
        return this.wake();
      }
      this.#isDoubtful = false;
      const page = await this.#reader.readOn(this.#after, !this.#isKnown, this.#isWanted);
      if (this.#hasEnded) return;
      const { gap } = page;
      if (gap !== undefined) this.#put(gap, positionAfterGap(gap, page));
      let [topic, isWanted] = ["", false];
      for (const { id, event } of page.entries) {
        if (last !== undefined && isAfterId(id, last)) break;
        // The next event often has the same topic.
        if (event !== undefined && event.topic !== topic) [topic, isWanted] = [event.topic, this.#matches(event.topic)];
        if (event !== undefined && isWanted) this.#put(withinLimit(this.#address, event), id);
        else this.#pass(id);
      }
      this.wake();
      this.#after = page.after;
      if (page.entries.length > 0) this.#isKnown = true;
      if (!page.isLast) continue;
      if (last !== undefined) break;
      // The follower may have reached an entry that was removed since.
      if (page.entries.length === 0 && isAfterId(reached, page.after)) this.#after = reached;
    }
    this.#isWhole = true;
    this.wake();
  }
}

/** Number of topics in one answer. */
const TOPICS = 1000;

/** Returns whether the hash has counted each event of the stream. */
const COUNT_SCRIPT = `
if redis.call('EXISTS', KEYS[1]) == 0 then return 1 end
local info = redis.call('XINFO', 'STREAM', KEYS[1])
for at = 1, #info, 2 do
  if info[at] == 'entries-added' then return tonumber(redis.call('HGET', KEYS[2], '') or 0) == info[at + 1] and 1 or 0 end
end
return 0`;

/** The server and the keys of the events. */
export interface LatestSource {
  readonly server: RedisServer;
  readonly keys: StreamKeys;
}

/**
 * Reads the last event of each topic, in order.
 *
 * Ollie's publishers keep the ids of these events in a hash, and count there the events that they publish. Other
 * programs do not. So if the stream has had more events than the hash has counted, this module reads the whole stream.
 *
 * @param source the stream
 * @param filters the topics
 * @param until the last entry to read; a topic with a later one may be left out
 * @param isWanted whether the events are still wanted
 */
export async function* latestEvents(
  { server, keys }: LatestSource,
  filters: readonly string[],
  until: string,
  isWanted: () => boolean,
): AsyncGenerator<BusEvent> {
  const command = ["EVAL", COUNT_SCRIPT, 2, keys.stream, keys.latest];
  const isWhole = await server.run((connection) => connection.send(command), isWanted) === 1;
  const found = isWhole
    ? await idsInHash({ server, keys }, filters, isWanted)
    : await idsInStream(new StreamReader(server, keys), filters, until, isWanted);
  const ids = found.filter((id) => !isAfterId(id, until)).sort((a, b) => isAfterId(a, b) ? 1 : -1);
  // An event may have been removed.
  for await (const event of eventsById(server, keys.stream, ids, isWanted)) if (event !== undefined) yield event;
}

async function idsInHash(
  { server, keys }: LatestSource,
  filters: readonly string[],
  isWanted: () => boolean,
): Promise<string[]> {
  if (filters.every(isLiteral)) {
    const reply = await server.run((connection) => connection.send(["HMGET", keys.latest, ...filters]), isWanted);
    return itemsOf(reply).map(textOf).filter((id) => id !== "");
  }
  const matches = compileFilters(filters);
  const ids = new Map<string, string>();
  let cursor = "0";
  do {
    const scan = ["HSCAN", keys.latest, cursor, "COUNT", TOPICS];
    const [next, found]: readonly Reply[] = itemsOf(await server.run((connection) => connection.send(scan), isWanted));
    const texts = itemsOf(found).map(textOf);
    for (let at = 0; at < texts.length; at += 2) {
      // The scan may return a topic twice.
      if (texts[at] !== "" && matches(texts[at])) ids.set(texts[at], texts[at + 1]);
    }
    cursor = textOf(next);
  } while (cursor !== "0");
  return [...ids.values()];
}

async function idsInStream(
  reader: StreamReader,
  filters: readonly string[],
  until: string,
  isWanted: () => boolean,
): Promise<string[]> {
  const matches = compileFilters(filters);
  const ids = new Map<string, string>();
  for (let after = BEFORE_FIRST, isLast = false; !isLast && !isAfterId(after, until);) {
    const page = await reader.read(after, { isNew: true }, isWanted);
    for (const { id, event } of page.entries) {
      if (event !== undefined && matches(event.topic)) ids.set(event.topic, id);
    }
    ({ after, isLast } = page);
  }
  return [...ids.values()];
}
