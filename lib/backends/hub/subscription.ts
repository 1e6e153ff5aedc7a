/**
 * One subscription at a hub: its callbacks, and the state with which it resumes. It resumes in the same way after a
 * reconnect and after a pause for a slow subscriber, so that no event is missed or repeated. `subscriptions.ts` puts
 * any number of them on one connection.
 *
 * @module
 */
import type { SubscribeOptions } from "../../core/bus/bus.ts";
import type { Position, StartPosition } from "../../core/bus/position/position.ts";
import { formatStart } from "../../core/bus/subscription/period.ts";
import type { GapError, UnreadableEventError } from "../../core/event/errors.ts";
import type { BusError } from "../../platform/errors/bus_error.ts";
import type { ClientPayload } from "../../protocols/hub/message.ts";
import type { ReceivedEvent } from "./incoming.ts";

/** The events that a view asks for, and its callbacks. None is called before `add` has returned. */
export interface Subscriber extends Pick<SubscribeOptions, "from" | "until"> {
  /** Valid filters. */
  readonly filters: readonly string[];
  /** Texts that an event must contain. They need an `until`. */
  readonly texts?: readonly string[];
  /** The end of the stored events, if it resumes the subscription of another client. */
  readonly end?: Position;
  /** Whether the events need their `via`. */
  readonly via?: boolean;
  /** Whether it begins again at `from` after a reconnect, instead of resuming. */
  readonly restartsOnReconnect?: boolean;
  /** An event has been received. */
  onEvent(event: ReceivedEvent): void;
  /** The hub has reported a position without an event, or that it has none. From the first call on, none is missed. */
  onPosition?(position: Position | undefined, end?: Position): void;
  /** Events were removed, could not be read, or may have been missed. The subscription continues. */
  onLoss?(error: GapError | UnreadableEventError, position?: Position): void;
  /** The search for `texts` has reached a time. */
  onSearched?(time: string): void;
  /** The hub has sent the last event before `until`. */
  onComplete?(): void;
  /** The hub has refused the subscription, or the client has ended. The code is `gap` if it could not resume. */
  onFailure(error: BusError): void;
}

/** Subscriptions that receive their events in one order: those of one request, or all that are live. */
export interface Stream {
  readonly subscriptions: Set<ClientSubscription>;
  /** The position after its last event. */
  position?: Position;
  /** The `ref` of the request. */
  ref?: number;
}

/** A subscription that outlives the connections of its client. */
export class ClientSubscription {
  readonly subscriber: Subscriber;
  /** Its stream, while the hub knows it. */
  stream: Stream | undefined;
  /** Whether it must report a gap, once it has begun again. */
  hasMissedEvents = false;
  /** Whether the hub has accepted it, on any connection. */
  hasStarted = false;
  /** Whether the hub has sent the stored events, on this connection. */
  isConfirmed = false;
  /** Where it begins while it has no position. */
  #from: StartPosition;
  #position: Position | undefined;
  /** The end of the stored events when it began, if the hub has reported it. */
  #end: Position | undefined;
  /** The retained events that it has received. They have no positions, so they come again when it resumes. */
  #retainedKeys: Set<string> | undefined;
  #ready = createReadyPromise();

  constructor(subscriber: Subscriber) {
    this.subscriber = subscriber;
    this.#from = subscriber.from ?? "now";
    this.#end = subscriber.end;
  }

  /** Resolves when it is confirmed on the present or the next connection, or cancelled. Rejects if it has failed. */
  get ready(): Promise<void> {
    return this.#ready.promise;
  }

  /** Whether it would miss no event if it were requested again. */
  get canResume(): boolean {
    const { until, restartsOnReconnect } = this.subscriber;
    if (!this.hasStarted || restartsOnReconnect || until === "now") return true;
    if ((this.stream?.position ?? this.#position) !== undefined) return true;
    return this.#from === "retained" ? this.#end !== undefined : this.#from !== "now";
  }

  /** The members of its next `__subscribe`, besides the filters. */
  get period(): Omit<ClientPayload<"__subscribe">, "topic"> {
    const { until, via, texts } = this.subscriber;
    // From now until now is empty. After a position, it would have the events of the outage.
    const after = this.#from === "now" && until === "now" ? undefined : this.#position;
    return {
      ...formatStart(after === undefined ? this.#from : { after }),
      end: this.#end,
      via,
      until: typeof until === "object" ? until.before : until,
      text: texts,
    };
  }

  /** Passes an event on, unless the subscriber has had it. */
  deliver(event: ReceivedEvent): void {
    const { position, at, time } = event.envelope;
    this.hasStarted = true;
    if (this.#from === "retained" && position === undefined) {
      // The id alone would not do: a stream that is created anew counts its ids from the start.
      const key = `${at} ${time}`;
      if (this.#retainedKeys?.has(key)) return;
      (this.#retainedKeys ??= new Set()).add(key);
    }
    this.subscriber.onEvent(event);
  }

  /** Records that the hub has accepted it. */
  start(position: Position | undefined, end?: Position): void {
    this.hasStarted = true;
    this.#end = end ?? this.#end;
    this.subscriber.onPosition?.(position, end);
  }

  /** Records that the hub has sent the stored events. */
  confirm(): void {
    this.isConfirmed = true;
    this.#ready.resolve();
  }

  /** Forgets how it began, since its position alone counts from now on. */
  endReplay(): void {
    this.#from = "now";
    this.#position = this.#end = this.#retainedKeys = undefined;
  }

  /** Leaves its stream, and prepares to be requested again. If it cannot resume, it begins again from now. */
  suspend(): void {
    this.#position = this.stream?.position ?? this.#position;
    this.stream?.subscriptions.delete(this);
    this.stream = undefined;
    if (this.isConfirmed) this.#ready = createReadyPromise();
    this.isConfirmed = false;
    if (this.subscriber.restartsOnReconnect) {
      this.endReplay();
      this.#from = this.subscriber.from ?? "now";
    } else if (!this.canResume) {
      this.endReplay();
      this.hasMissedEvents = true;
    }
  }

  /** Ends a suspended subscription, with an error unless it was cancelled. */
  end(error?: BusError): void {
    if (error === undefined) return this.#ready.resolve();
    this.#ready.reject(error);
    this.subscriber.onFailure(error);
  }
}

function createReadyPromise(): PromiseWithResolvers<void> {
  const ready = Promise.withResolvers<void>();
  // `onFailure` reports the same error.
  ready.promise.catch(() => {});
  return ready;
}
