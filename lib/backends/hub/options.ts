/**
 * The callbacks and options of a `HubClient`.
 *
 * @module
 */
import type { SubscribeOptions } from "../../core/bus/bus.ts";
import type { Position } from "../../core/bus/position/position.ts";
import type { GapError } from "../../core/event/errors.ts";
import { INITIAL_RETRY_DELAY_MS, MAX_RETRY_DELAY_MS } from "../../platform/async/timers.ts";
import type { BusError } from "../../platform/errors/bus_error.ts";
import type { ErrorCode } from "../../platform/errors/error_code.ts";
import { RESPONSE_TIMEOUT_MS } from "../../platform/network/response_timeout.ts";
import type { CloseInfo } from "./connect_error.ts";
import type { ConnectionTimeouts } from "./connection.ts";
import type { ReceivedEnvelope } from "./received_envelope.ts";

/** A filter with callbacks of its own. It receives its events once and in order, whatever else the client receives. */
export interface Subscriber {
  /** A valid filter. */
  readonly filter: string;
  /**
   * Where it begins.
   *
   * @default that of the client
   */
  readonly from?: SubscribeOptions["from"];
  /**
   * Whether it begins again at `from` after a reconnect, instead of resuming.
   *
   * @default {false}
   */
  readonly restartsOnReconnect?: boolean;
  /** An event has been received. `text` is its envelope as the hub sent it. */
  onEvent(topic: string, received: ReceivedEnvelope, text: string): void;
  /** Events were removed, could not be read, or may have been missed. */
  onGap?(reason: string): void;
  /** The hub has refused the filter, or the client has closed. */
  onFailure?(error: BusError): void;
}

/** Callbacks of a client. */
export interface HubClientHandlers {
  /** An event has been received. `text` is its envelope as the hub sent it. */
  onEvent?(topic: string, received: ReceivedEnvelope, text: string): void;
  /** A connection has opened. */
  onOpen?(): unknown;
  /** Filters that the client has asked for cannot miss an event any more. Their stored events may follow. */
  onSubscribed?(): void;
  /** The hub has reported a position without an event. It is that of all filters, if they were added together. */
  onPosition?(position: Position): void;
  /**
   * A connection has closed or could not be made.
   *
   * @param retryMs milliseconds until the client tries again; `undefined` if it does not, and has closed
   */
  onClose?(closeInfo: CloseInfo, retryMs?: number): unknown;
  /** The hub refused some filters. The client asks for them again on the next connection. */
  onRefused?(filters: readonly string[], reason: string, code: ErrorCode): void;
  /** The client could not get or renew its token, and retries. */
  onTokenError?(error: BusError): void;
  /** The client could not resume, so it may have missed events. */
  onResumeFailure?(reason: string): void;
  /** Events that the client should have received had been removed. */
  onGap?(gap: HubGap): void;
  /** The hub has sent the last event before {@linkcode HubClientOptions.until}. */
  onComplete?(): void;
  /**
   * The hub reported an error that concerns no filter and no event that the client has published.
   *
   * @param reason a sentence
   * @param ref `ref` of the request that it answers, if there is one
   * @param isRefused whether the same request would fail again
   */
  error?(reason: string, ref?: unknown, isRefused?: boolean, code?: ErrorCode): void;
  /** The hub sent a control message that the client itself does not read. */
  onControl?(type: string, payload: unknown): void;
}

/** A gap, as a hub reports it. */
export interface HubGap extends Pick<GapError, "after" | "until" | "topics"> {
  /** The position after the gap, if the bus has positions. */
  readonly position: Position | undefined;
  /** A sentence that describes the gap. */
  readonly reason: string;
}

/** Options of a {@linkcode HubClient}. */
export interface HubClientOptions {
  /**
   * Maximum bytes of published events that the hub has not acknowledged.
   *
   * @default {1_048_576}
   */
  readonly maxQueueBytes?: number;
  /**
   * Position where the subscriptions begin.
   *
   * @default {"now"}
   */
  readonly from?: SubscribeOptions["from"];
  /** Where the subscriptions end, if they do. The client stays connected. */
  readonly until?: SubscribeOptions["until"];
  /** Texts that an event must contain. They need an `until`. */
  readonly texts?: readonly string[];
  /**
   * Whether the hub sends `via` with each event.
   *
   * @default {false}
   */
  readonly via?: boolean;
  /**
   * Parses an envelope.
   *
   * @default {JSON.parse}
   */
  readonly parse?: (text: string) => unknown;
  /** Timeouts that differ from the defaults. */
  readonly timing?: Partial<ClientTiming>;
}

/** Timeouts of a client, in milliseconds. */
export interface ClientTiming extends ConnectionTimeouts {
  /** Wait before the first attempt to reconnect. It doubles with each further attempt. */
  readonly retryMs: number;
  /** Maximum wait between two attempts. */
  readonly maxRetryMs: number;
  /** Maximum time that `HubClient.close` waits for the hub to acknowledge events. */
  readonly drainMs: number;
}

/** The default timeouts. */
export const DEFAULT_TIMING: ClientTiming = {
  connectMs: RESPONSE_TIMEOUT_MS,
  negotiateMs: 1000,
  idleMs: 15_000,
  pongMs: RESPONSE_TIMEOUT_MS,
  retryMs: INITIAL_RETRY_DELAY_MS,
  maxRetryMs: MAX_RETRY_DELAY_MS,
  drainMs: 5000,
};
