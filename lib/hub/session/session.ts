/**
 * One client, as the hub sends to it: which events it receives, what is queued for it, and what it is told.
 *
 * @module
 */
import type { Access } from "../../auth/access.ts";
import type { GapError, UnreadableEventError } from "../../bus/errors.ts";
import type { BusEvent, EventHead, EventKey } from "../../bus/event/event.ts";
import { timeAt } from "../../bus/event/time.ts";
import type { Job } from "../../bus/job.ts";
import { ageOf } from "../../serving/connection_status.ts";
import { gapWithoutIds, UNREADABLE } from "../../serving/private_texts.ts";
import type { HubContext } from "../context.ts";
import {
  type BatchCache,
  controlFrame,
  type DeliveryGroup,
  type Details,
  type Frame,
  frameOf,
} from "../delivery/frames.ts";
import { SendQueue } from "../delivery/send_queue.ts";
import { guarded } from "../guarded.ts";
import type { HubConnection } from "../options.ts";
import type { SubscribeRequest } from "../protocol/subscribe_request.ts";
import type { HubSocket, SocketAdapter } from "../transports/socket.ts";
import { ActiveReplays, PendingReplays, type Replay } from "./replay.ts";

/** Options of a {@linkcode ClientSession}. */
export interface ClientSessionOptions {
  /** Number of the connection. */
  readonly id: number;
  /** The socket as the caller knows it. */
  readonly socket: HubSocket;
  /** The same socket, to send to. */
  readonly adapter: SocketAdapter;
  /** What the client may do. Without it, the client may do everything. */
  readonly access: Access | undefined;
  /** The IP address of the client, if it is known. */
  readonly address: string | undefined;
  /** Joins frames, for a client that accepts batches. */
  readonly batches: BatchCache | undefined;
  /** Whether the handshake has selected one of Ollie's subprotocols. */
  readonly hasSubprotocol: boolean;
  /** Is called when the session has closed. */
  readonly onClose: () => void;
}

/** The hub closes a connection after so many refused requests in so many milliseconds. */
const MAX_REFUSALS = 100;
const REFUSALS_MS = 60_000;

/** A client of a hub. */
export class ClientSession implements HubConnection {
  readonly id: number;
  readonly socket: HubSocket;
  /** The IP address of the client, if it is known. */
  readonly address: string | undefined;
  /** When the client connected: ISO 8601, UTC. */
  readonly since: string = timeAt(Date.now());
  /** What the client may do now. Without it, the client may do everything. */
  access: Access | undefined;
  /**
   * Whether `access` allows every filter of the client. After a change of the permissions, it takes a while to check
   * thousands of filters.
   */
  isChecked = true;
  /** The filters, each with the replay that returns its events. Without one they are live. */
  readonly subscriptions = new Map<string, Replay | undefined>();
  /** The replays under way. */
  readonly replays = new ActiveReplays();
  /** The replays that have yet to begin. */
  readonly pendingReplays = new PendingReplays();
  /** What the client receives besides the events themselves. */
  details: Details = "none";
  /** Whether the handshake has selected one of Ollie's subprotocols. */
  readonly hasSubprotocol: boolean;
  /** Whether the client asked for `__settled`. */
  reportsSettled = false;
  readonly #shared: HubContext;
  readonly #adapter: SocketAdapter;
  readonly #queue: SendQueue;
  readonly #onClose: () => void;
  /** The last moment that was reported to the client. The client has every event that had arrived before it. */
  #settled: string | undefined;
  /** When requests were refused, in milliseconds, the oldest first. */
  readonly #refusals: number[] = [];
  #isOpen = true;
  /** Whether the client has closed the session, and not the hub. */
  hasLeft = false;

  /**
   * @param shared parts of the hub
   * @param options of this client
   */
  constructor(shared: HubContext, options: ClientSessionOptions) {
    const { id, socket, adapter, access, address, batches, hasSubprotocol, onClose } = options;
    this.hasSubprotocol = hasSubprotocol;
    this.id = id;
    this.socket = socket;
    this.access = access;
    this.address = address;
    this.#shared = shared;
    this.#adapter = adapter;
    this.#onClose = onClose;
    this.#queue = new SendQueue(adapter, {
      writeBudget: shared.writeBudget,
      unread: shared.unread,
      batches,
      onSent: (time) => shared.lateness.record(time, this.since),
      onStall: (reason) => this.#endSlow(reason),
    });
  }

  get name(): string | undefined {
    return this.access?.name;
  }

  get filters(): Iterable<string> {
    return this.subscriptions.keys();
  }

  /**
   * Whether the client depends on the hub's own subscription. A replay reads the bus by itself, and has its own gaps.
   */
  get hasLiveFilter(): boolean {
    for (const replay of this.subscriptions.values()) if (replay === undefined) return true;
    return false;
  }

  get queuedBytes(): number {
    return this.#queue.bytes;
  }

  /** Age of the oldest event that is queued, in milliseconds. */
  get behindMs(): number {
    return ageOf(this.#queue.oldest);
  }

  /** Whether the session has not closed. */
  get isOpen(): boolean {
    return this.#isOpen;
  }

  // Events.

  /**
   * Sends live events, except those that the client has had or that a replay returns.
   *
   * @param group the events
   * @param settled a moment: the hub has received every event that had arrived before it; `undefined` while it is
   * unknown
   */
  deliver(group: DeliveryGroup, settled: string | undefined): void {
    if (!this.#isOpen) return;
    if (this.replays.size > 0) {
      for (const { event } of group.events) {
        if (this.#isOpen && this.mayReceive(event) && this.replays.takesLive(event)) this.#send(this.#frameOf(event));
      }
    } else {
      if (!this.mayReceive(group)) return;
      const frames = group.frames(this.details);
      this.#count(frames.list.length, frames.bytes);
      if (this.#queue.bytes + frames.bytes > this.#shared.limits.maxQueueBytes) {
        for (const frame of frames.list) this.#send(frame);
      } else {
        this.#queue.pushAll(frames);
        this.#shared.scheduler.add(this.#queue);
      }
    }
    if (this.reportsSettled) this.#tellSettled(settled);
  }

  /**
   * Sends an event that a replay has returned and that the client may receive.
   *
   * @param settled as for {@linkcode deliver}
   */
  deliverStored(event: BusEvent, replay: Replay, settled: string | undefined): void {
    // Live events that have yet to be distributed come first, so that the client has them if it resumes after this one.
    this.#shared.scheduler.distribute();
    if (!this.replays.isNew(event.id, replay) || !this.#isOpen) return;
    // The replay returns events only while there is room, so they need no other limit.
    this.#push(this.#frameOf(event));
    if (this.reportsSettled) this.#tellSettled(settled);
  }

  /** Reports a live event that cannot be read, in its place, if the client would have received it. */
  deliverUnreadable(error: UnreadableEventError): void {
    const { event } = error;
    if (event === undefined ? this.hasLiveFilter : this.replays.takesLive(event)) this.#tellUnreadable(error);
  }

  /** Reports a stored event that cannot be read, in the place where a replay would have returned it. */
  deliverUnreadableStored(error: UnreadableEventError, replay: Replay): void {
    if (error.event === undefined || this.replays.isNew(error.event.id, replay)) this.#tellUnreadable(error);
  }

  /**
   * Sends a job. The caller waits for {@linkcode room} first.
   *
   * @param name with which the client answers it
   * @param job the job
   */
  deliverJob(name: string, job: Job): void {
    const { text } = this.#shared.frames.event(job).frame("via");
    const { group, attempt } = job;
    const head = JSON.stringify({ group, job: name, attempt }).slice(0, -1);
    const frame = frameOf(`{"type":"__job","id":"","payload":${head},"event":${text}}}`);
    this.#count(1, frame.bytes);
    this.#shared.scheduler.distribute();
    this.#send(frame);
  }

  /** Whether the client may receive an event that one of its filters matches. */
  mayReceive({ topic }: Pick<EventHead, "topic">): boolean {
    if (this.access === undefined) return true;
    return this.isChecked ? this.access.mayReceive(topic) : this.access.mayRead(topic);
  }

  #frameOf(event: BusEvent): Frame {
    const frame = this.#shared.frames.event(event).frame(this.details);
    this.#count(1, frame.bytes);
    return frame;
  }

  #count(events: number, bytes: number): void {
    this.#shared.counters.delivered += events;
    this.#shared.counters.deliveredBytes += bytes;
  }

  // The queue.

  /** Queues a frame, unless that exceeds the limit. A frame longer than the limit is queued if nothing else is. */
  #send(frame: Frame): void {
    if (!this.#isOpen) return;
    if (this.#overflows(frame)) {
      this.#queue.flush();
      if (this.#overflows(frame)) return this.#endSlow("events came faster than they were read");
    }
    this.#push(frame);
  }

  #overflows(frame: Frame): boolean {
    return this.#queue.bytes > 0 && this.#queue.bytes + frame.bytes > this.#shared.limits.maxQueueBytes;
  }

  /** Closes the connection of a client that reads too slowly. */
  #endSlow(reason: string): void {
    if (!this.#isOpen) return;
    this.#shared.counters.slowConsumers++;
    const { queuedBytes } = this;
    this.close(1013, reason);
    guarded(this.#shared.options, () => this.#shared.options.onBackpressure?.(this, queuedBytes));
  }

  #push(frame: Frame): void {
    this.#queue.push(frame);
    this.#shared.scheduler.add(this.#queue);
  }

  /** Resolves when there is room for stored events; `undefined` if there is. */
  room(): Promise<void> | undefined {
    if (!this.#isOpen) return undefined;
    const room = this.#queue.room();
    if (room !== undefined) this.#shared.scheduler.add(this.#queue);
    return room;
  }

  /**
   * Closes the session, and drops what is queued.
   *
   * @param code of RFC 6455, to close the socket as well
   * @param reason for a person
   */
  close(code?: number, reason = ""): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    this.hasLeft = code === undefined;
    this.#queue.close();
    this.#shared.scheduler.delete(this.#queue);
    if (code !== undefined) this.#adapter.close(code, reason);
    this.#onClose();
  }

  /** Closes the socket alone. The hub still handles the messages that it has received. */
  closeSocket(code: number, reason: string): void {
    this.#adapter.close(code, reason);
  }

  // Control messages.

  /** Sends a control message, after the events that came before it. */
  tell(type: string, payload: unknown): void {
    this.tellFrame(controlFrame(type, payload));
  }

  /** Does the same with a message that several clients receive. */
  tellFrame(frame: Frame): void {
    this.#shared.scheduler.distribute();
    this.#send(frame);
  }

  /** Reports an error. `refused` means that the same request would fail again. */
  tellError(reason: string, topic?: unknown, ref?: unknown, refused = false): void {
    this.#shared.counters.errors++;
    this.tell("__error", { reason, topic, ref, ...refused ? { refused } : {} });
  }

  /** Refuses a request that was wrong or is not allowed. Closes the session after too many. */
  refuse(reason: string, topic: unknown, ref: unknown): void {
    this.tellError(reason, topic, ref, true);
    const now = Date.now();
    this.#refusals.push(now);
    if (this.#refusals.length < MAX_REFUSALS) return;
    if (now - this.#refusals[0] <= REFUSALS_MS) {
      // The client needs the answers, so that it does not ask the same again.
      this.#queue.flush();
      this.close(1008, `${MAX_REFUSALS} errors in a minute; the last: ${reason}`);
    }
    this.#refusals.shift();
  }

  #tellUnreadable({ message, event }: UnreadableEventError): void {
    if (!this.#isOpen) return;
    if (event === undefined) this.tellError(this.access === undefined ? message : UNREADABLE);
    else if (this.mayReceive(event)) this.tellError(message);
  }

  /** Reports removed events, and which request they were for, if that is known. */
  tellGap({ message, after, until: { id, time } }: GapError, topic?: unknown, ref?: unknown): void {
    if (this.access !== undefined) return this.tell("__gap", { ...gapWithoutIds(time), topic, ref });
    this.tell("__gap", { reason: message, after: after ?? null, at: id, time, topic, ref });
  }

  /**
   * Answers a `__subscribe`.
   *
   * @param request what the answer repeats
   * @param position the newest event that the client may read; `null` if the bus had none, `undefined` if it is unknown
   * @param settled as for {@linkcode deliver}
   */
  tellSubscribed(
    { topic, ref, until }: Pick<SubscribeRequest, "topic" | "ref" | "until">,
    position: EventKey | null | undefined,
    settled: string | undefined,
  ): void {
    // Earlier events that have yet to be distributed come before the answer.
    this.#shared.scheduler.distribute();
    const reported = this.reportsSettled ? this.#settledOf(settled) : undefined;
    this.#settled = reported ?? this.#settled;
    const at = position === null ? null : position?.id;
    this.tell("__subscribed", {
      topic,
      ref,
      at,
      time: position?.time,
      settled: reported,
      until: typeof until === "object" ? until.before : until,
    });
  }

  #settledOf(live: string | undefined): string | undefined {
    return this.pendingReplays.size > 0 ? undefined : this.replays.settled(live);
  }

  /** Reports a moment, if it is a later one: the client has every event that had arrived before it. */
  #tellSettled(live: string | undefined): void {
    const settled = this.#settledOf(live);
    if (!this.#isOpen || settled === undefined || settled === this.#settled) return;
    this.#settled = settled;
    this.#push(this.#shared.frames.settled(settled));
  }
}
