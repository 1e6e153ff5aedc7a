/**
 * The position of a subscription at a 9P server, so that it can resume on another connection.
 *
 * @module
 */
import type { EventHead, EventKey } from "../../bus/event/event.ts";
import { BEFORE_ALL, isAfter, type Position, type StartPosition, startPosition } from "../../bus/position/position.ts";
import type { Moment } from "../../bus/subscription/remote.ts";
import { ResumePoint, settlingEdge } from "../../bus/position/resume_point.ts";

/** Records the received events, and returns the options of the request for those that follow. */
export class NinepResumePoint {
  readonly #from: StartPosition;
  readonly #received = new ResumePoint();
  /** Ids of the events that the subscriber had received before. */
  readonly #done: ReadonlySet<string>;
  #hasReceived = false;
  #isResumed = false;
  /** Until live events come, a restarted server may send all that are dated since this time. */
  #repeatedSince: string | undefined;
  /** The first event received of each topic, where the subscription began with the latest ones. */
  readonly #firsts = new Map<string, EventKey>();
  /** Whether the bus keeps no events. Then no subscription can resume. */
  #keepsNone = false;
  /** Whether the server is too old to know the option `settled=`. */
  #isOldServer = false;

  /** @param from where the subscription begins */
  constructor(from: StartPosition) {
    this.#from = from;
    const position = startPosition(from);
    this.#done = new Set(position?.seen.map(({ id }) => id));
    if (from === "start") this.#received.begin(null);
    if (position !== undefined) this.#received.beginAt(position);
  }

  /** Whether the subscription began with the stored events of a period, and not after an event. */
  get #isPeriod(): boolean {
    return this.#from === "start" || this.#from === "latest" ||
      (typeof this.#from === "object" && "since" in this.#from);
  }

  /** The position where the subscription begins, if it is known before the server answers. */
  get position(): Position | undefined {
    return this.#from === "start" ? BEFORE_ALL : startPosition(this.#from);
  }

  /** The options that request the first events. */
  get beginning(): string[] {
    if (this.#from === "now") return [];
    if (this.#from === "start") return ["replay=all"];
    if (this.#from === "latest") return ["replay=latest"];
    if ("since" in this.#from) return [`since=${this.#from.since}`];
    if ("last" in this.#from) return [`replay=${this.#from.last}`];
    const { after, settled } = startPosition(this.#from) ?? BEFORE_ALL;
    const { last, time } = settled ?? {};
    if (last !== undefined && !this.#isOldServer) return [wordAfter(last), `settled=${time}`];
    return [wordAfter(after?.id), ...time === undefined ? [] : [`listed=${time}`]];
  }

  /**
   * Records that the server has refused a request. Returns whether to repeat it without an option that older servers do
   * not know.
   */
  refused(request: string): boolean {
    if (this.#isOldServer || !request.includes(" settled=")) return false;
    return this.#isOldServer = true;
  }

  /** Begins at the position that the server has reported, which is `"none"` if its bus keeps no events. */
  begin(position: Position | "none"): void {
    if (position === "none") this.#keepsNone = true;
    else this.#received.beginAt(position);
  }

  /**
   * Returns the options that request the events after the received ones.
   *
   * @returns `undefined` if the position is unknown
   */
  resume(): string[] | undefined {
    if (this.#keepsNone) return undefined;
    this.#isResumed = true;
    // A subscription that has received no event begins again. Events that were removed before the first stored one are
    // no gap for it.
    if (!this.#hasReceived && (this.#isPeriod || startPosition(this.#from) !== undefined)) return this.beginning;
    this.#received.disconnected();
    const position = this.#received.resumeBehind(!this.#isOldServer);
    if (position === undefined) return undefined;
    const { after, settled, listed } = position;
    this.#repeatedSince = listed && settlingEdge(listed);
    return [
      wordAfter(after ?? undefined),
      ...settled === undefined ? [] : [`settled=${settled}`],
      ...listed === undefined ? [] : [`listed=${listed}`],
    ];
  }

  /** The reason why {@linkcode resume} returns `undefined`. */
  get unknown(): string {
    return this.#keepsNone ? "its bus keeps no events" : "it has received no event after which it could resume";
  }

  /**
   * Records an event.
   *
   * @param event its id, time and topic
   * @param bytes length of its payload
   * @param moment the moment that the server reported with it
   * @returns whether the subscriber has yet to receive it
   */
  isNew(event: EventHead, bytes: number, { settled, listed }: Moment = {}): boolean {
    if (listed !== undefined) this.#received.listed(listed);
    const isDone = this.#done.has(event.id);
    const isNew = !this.#precedesSubscription(event) && this.#received.note(event, bytes) && !isDone &&
      !this.#isReplaced(event);
    this.#hasReceived ||= !isDone;
    if (settled !== undefined) {
      this.#received.settled(settled);
      this.#repeatedSince = undefined;
    }
    return isNew;
  }

  #precedesSubscription(event: EventKey): boolean {
    const { asked } = this.#received;
    return !!asked && this.#repeatedSince !== undefined && event.time >= this.#repeatedSince && !isAfter(event, asked);
  }

  /** Whether an event comes before the first one of its topic, where the subscription began with the latest ones. */
  #isReplaced(event: EventHead): boolean {
    if (this.#from !== "latest") return false;
    const first = this.#firsts.get(event.topic);
    if (first === undefined) this.#firsts.set(event.topic, { id: event.id, time: event.time });
    // Until the subscription has resumed, such an event is a live one that arrived late.
    return first !== undefined && this.#isResumed && isAfter(first, event);
  }

  /** Records that the events up to `until` have been removed. Returns whether no earlier gap has covered them. */
  isNewGap(until: EventKey): boolean {
    return !this.#precedesSubscription(until) && this.#received.noteGap(until);
  }
}

/** Returns the option for the events after an id. An empty one stands for the position before the first event ever. */
function wordAfter(id = ""): string {
  return `after=${id === "" || /[\s"]/.test(id) ? JSON.stringify(id) : id}`;
}
