/**
 * A port or a worker as the socket of a client. The other end is a hub, or a peer: another client.
 *
 * The client sends its offer of a version until the other end answers, since a worker drops the messages that come
 * before it listens. A client that receives an offer has found a peer.
 *
 * Peers need no hub. Each sends all its events, and the other one acknowledges and filters them. The socket answers
 * its own client's requests as a hub on `mem:` would. So no heartbeat reaches a peer, which may compute for minutes.
 *
 * @module
 */
import { generateIdentity } from "../../core/bus/identity.ts";
import { REPLY_PREFIX } from "../../core/event/topic.ts";
import { closePort, listenToPort, type Port } from "../../platform/network/port.ts";
import { formatEpochMs, realTime, type Timer } from "../../platform/time/clock.ts";
import { type Envelope, isControl } from "../../protocols/hub/envelope.ts";
import {
  evaluateAnswer,
  evaluateOffer,
  OFFER,
  OFFER_INTERVAL_MS,
  PEER_AGREEMENT,
  VERSION_MISMATCH,
} from "../../protocols/hub/agreement.ts";
import { CLOSE_TRY_AGAIN_LATER, CLOSE_UNAUTHORIZED, CLOSE_VERSION_MISMATCH } from "../../protocols/hub/close_codes.ts";
import { formatHubMessage, isClientMessageType, readFields } from "../../protocols/hub/message.ts";
import { parseIncoming } from "./incoming.ts";

/** The `readyState` of a socket during its handshake. */
export const CONNECTING = 0;
/** The `readyState` of a socket that can send. */
export const OPEN = 1;
const CLOSED = 3;

type EventType = "open" | "message" | "error" | "close";

/** A port with the interface of a `WebSocket`, for one listener of each type. */
export class PortSocket {
  readonly protocol = "";
  readyState = CONNECTING;
  readonly #port: Port;
  readonly #listeners: { [Type in EventType]?: (event: object) => void } = {};
  readonly #stopListening: () => void;
  readonly #offerTimer: Timer;
  readonly #idPrefix = generateIdentity();
  #hasPeer = false;

  constructor(port: Port) {
    this.#port = port;
    this.#stopListening = listenToPort(port, (data) => this.#receive(data), (reason) => this.#end({ reason }));
    this.#offerTimer = realTime.setInterval(() => port.postMessage(OFFER), OFFER_INTERVAL_MS);
    port.postMessage(OFFER);
  }

  addEventListener(type: EventType, listener: (event: object) => void): void {
    this.#listeners[type] = listener;
  }

  send(text: string): void {
    if (!this.#hasPeer) return void this.#port.postMessage(text);
    const envelope: Envelope = JSON.parse(text);
    if (isControl(envelope)) this.#answerRequest(envelope);
    else this.#publishToPeer(envelope);
  }

  close(code = 1000): void {
    if (this.readyState === CLOSED) return;
    // A peer may have received the offer already. A hub keeps its connection, for the next client of the same worker.
    if (this.#hasPeer || this.readyState === CONNECTING) {
      this.#port.postMessage(formatHubMessage("__closed", { code, reason: "the peer has closed" }));
    }
    this.#end({ code });
  }

  #receive(data: unknown): void {
    if (typeof data !== "string") return;
    const offerOutcome = evaluateOffer(data);
    if (offerOutcome === "agreed") this.#port.postMessage(PEER_AGREEMENT);
    const outcome = offerOutcome ?? (this.readyState === CONNECTING ? evaluateAnswer(data) : undefined);
    const message = parseIncoming(data);
    if (outcome === "agreed") return this.#open(message?.type !== "__agreed");
    if (outcome === "mismatch" || (message?.type === "__closed" && message.payload.code === CLOSE_VERSION_MISMATCH)) {
      return this.#end({ code: CLOSE_VERSION_MISMATCH, reason: VERSION_MISMATCH });
    }
    // A hub may refuse a login before it has read an offer.
    if (message?.type === "__closed" && [CLOSE_UNAUTHORIZED, CLOSE_TRY_AGAIN_LATER].includes(message.payload.code)) {
      return this.#end(message.payload);
    }
    if (message === undefined || this.readyState !== OPEN) return;
    if (message.type === "__closed") return this.#end(message.payload);
    if (message.type !== "event" || !this.#hasPeer) return this.#deliver(data);
    const { ref, at, time } = message.envelope;
    // The program's own JSON may have a `type`, too.
    if (ref === undefined || at === undefined || time === undefined) return;
    this.#port.postMessage(formatHubMessage("__published", { receipts: [[ref, at, time]] }));
    this.#deliver(JSON.stringify({ ...message.envelope, ref: undefined }));
  }

  #open(hasPeer: boolean): void {
    if (this.readyState !== CONNECTING) return;
    realTime.clearInterval(this.#offerTimer);
    this.readyState = OPEN;
    this.#hasPeer = hasPeer;
    this.#listeners.open?.({});
  }

  #publishToPeer({ ref, ...envelope }: Envelope): void {
    if ((envelope.due ?? envelope.cron ?? envelope.key) !== undefined) {
      return this.#refuse(ref, "delayed events or deduplication");
    }
    const event = { ...envelope, at: `${this.#idPrefix}-${ref}`, time: formatEpochMs(Date.now()) };
    this.#port.postMessage(JSON.stringify({ ...event, ref }));
    this.#deliver(JSON.stringify(event));
  }

  #answerRequest({ type, payload, ref }: Envelope): void {
    if (!isClientMessageType(type)) return;
    const { topic, replay } = readFields<"__subscribe">(payload);
    if (type === "__ping") this.#deliver(formatHubMessage("__pong", payload));
    else if (type === "__subscribe" && replay === 0) this.#deliver(formatHubMessage("__subscribed", { ref, topic }));
    else if (type === "__inbox") this.#deliver(formatHubMessage(type, { ref, prefix: REPLY_PREFIX }));
    else if (ref !== undefined) this.#refuse(ref, "stored events, presence or jobs");
  }

  #refuse(ref: unknown, features: string): void {
    const reason = `the other end is a Spoke, so it has no ${features}; use a Hub there`;
    this.#deliver(formatHubMessage("__error", { ref, code: "unsupported", reason, refused: true }));
  }

  /**
   * Delivers a message to the client later. A socket never calls its client from within `send`. All messages take this
   * path, so they keep their order.
   */
  #deliver(data: string): void {
    realTime.queueMicrotask(() => this.#listeners.message?.({ data }));
  }

  #end(event: { readonly code?: number; readonly reason?: string }): void {
    realTime.clearInterval(this.#offerTimer);
    this.#stopListening();
    closePort(this.#port);
    // The state changes with the event, so that a client that has yet to add its listeners learns the reason.
    realTime.queueMicrotask(() => {
      this.readyState = CLOSED;
      this.#listeners.close?.(event);
    });
  }
}
