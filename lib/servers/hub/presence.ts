/**
 * Presence: the clients that have entered each topic of one hub, and the reports that they receive of each other.
 *
 * @module
 */
import { runForAll } from "../../platform/async/fair_share.ts";
import { finishInTurns } from "../../platform/async/steps_in_turns.ts";
import type { Steps } from "../../platform/async/steps.ts";
import type { ErrorCode } from "../../platform/errors/bus_error.ts";
import { realTime, type Timer } from "../../platform/time/clock.ts";
import { ANONYMOUS } from "../../protocols/credentials.ts";
import { EnvelopeError } from "../../protocols/hub/envelope.ts";
import { formatHubMessage } from "../../protocols/hub/message.ts";
import { type PresenceMember, subtractMembers } from "../../protocols/hub/presence.ts";
import { formatClientName } from "../auth/access.ts";
import type { Visitor } from "../auth/visitor.ts";
import { createFrame, type Frame } from "./delivery/frames.ts";

/**
 * Milliseconds for which changes are coalesced. Otherwise N clients that reconnect would cost N² messages, and a client
 * that enters and exits in a loop could fill the queues of the others.
 */
const REPORT_DELAY_MS = 50;

/** The part of a client's session that presence uses. */
interface PresenceSession {
  readonly id: number;
  readonly name: string | undefined;
  readonly visitor: Visitor;
  readonly isOpen: boolean;
  reserveRequest(kind: "presence", ref: unknown): () => void;
  sendFrame(frame: Frame): void;
  sendError(code: ErrorCode, reason: string, topic: string, ref: unknown, refused: boolean): void;
}

/** The `__enter` of one client for one topic. */
interface Entry {
  readonly ref: unknown;
  /** Stops counting the request against the quota. */
  readonly release: () => void;
}

/** A topic that clients have entered. */
interface Room {
  readonly topic: string;
  /** The clients, each with the kind of report that it needs next. */
  readonly sessions: Map<PresenceSession, "members" | "changes">;
  /** The members at the last report. */
  members: readonly PresenceMember[];
}

/** The members of all topics. */
export class Presence {
  readonly #rooms = new Map<string, Room>();
  readonly #topicsBySession = new WeakMap<PresenceSession, Map<string, Entry>>();
  readonly #changedRooms = new Set<Room>();
  #reportTimer: Timer | undefined;

  /** Counts the topics that a client has entered. */
  countTopics(session: PresenceSession): number {
    return this.#topicsBySession.get(session)?.size ?? 0;
  }

  /**
   * Adds a client to a topic. It receives the members with the next report.
   *
   * @throws {EnvelopeError} If the client may not subscribe to the topic.
   */
  enter(session: PresenceSession, topic: string, ref: unknown): void {
    const refusal = findRefusal(session, topic);
    if (refusal !== undefined) throw new EnvelopeError(refusal, { code: "forbidden" });
    const release = session.reserveRequest("presence", ref);
    if (!session.isOpen) return;
    const room: Room = this.#rooms.getOrInsertComputed(topic, () => ({ topic, sessions: new Map(), members: [] }));
    room.sessions.set(session, "members");
    const topics = this.#topicsBySession.getOrInsertComputed(session, () => new Map());
    topics.get(topic)?.release();
    topics.set(topic, { ref, release });
    this.#scheduleReport(topic);
  }

  /** Removes a client from a topic, if it has entered it. */
  exit(session: PresenceSession, topic: string): void {
    const room = this.#rooms.get(topic);
    if (!room?.sessions.delete(session)) return;
    const topics = this.#topicsBySession.get(session);
    topics?.get(topic)?.release();
    topics?.delete(topic);
    if (room.sessions.size === 0) this.#rooms.delete(topic);
    else this.#scheduleReport(topic);
  }

  /** Removes a client from all its topics. */
  exitAll(session: PresenceSession): void {
    for (const topic of this.#topicsBySession.get(session)?.keys() ?? []) this.exit(session, topic);
  }

  /** Applies the new permissions and the new name of a client, before it receives another report. */
  recheckAccess(session: PresenceSession): void {
    for (const [topic, { ref }] of this.#topicsBySession.get(session) ?? []) {
      this.#scheduleReport(topic);
      const refusal = findRefusal(session, topic);
      if (refusal === undefined) continue;
      this.exit(session, topic);
      session.sendError("forbidden", refusal, topic, ref, true);
    }
  }

  /** Drops the pending reports, once all sessions have closed. */
  close(): void {
    realTime.clearTimeout(this.#reportTimer);
  }

  #scheduleReport(topic: string): void {
    const room = this.#rooms.get(topic);
    if (room === undefined) return;
    this.#changedRooms.add(room);
    this.#reportTimer ??= realTime.setTimeout(() => {
      this.#reportTimer = undefined;
      runForAll(() => finishInTurns(this.#reportChangedRooms(), () => this.#rooms.size > 0));
    }, REPORT_DELAY_MS);
  }

  *#reportChangedRooms(): Steps {
    for (const room of [...this.#changedRooms]) {
      if (this.#changedRooms.delete(room)) sendReports(room);
      yield;
    }
  }
}

function sendReports(room: Room): void {
  const { topic, sessions } = room;
  const membersById = new Map(Array.from(sessions.keys(), toMember).map((member) => [member.id, member]));
  const members = [...membersById.values()];
  const joined = subtractMembers(members, room.members);
  const left = subtractMembers(room.members, members);
  room.members = members;
  let membersFrame: Frame | undefined;
  let changesFrame: Frame | undefined;
  for (const [session, report] of sessions) {
    if (report === "members") {
      sessions.set(session, "changes");
      session.sendFrame(membersFrame ??= createFrame(formatHubMessage("__presence", { topic, members })));
    } else if (joined.length + left.length > 0) {
      session.sendFrame(changesFrame ??= createFrame(formatHubMessage("__presence", { topic, joined, left })));
    }
  }
}

function toMember({ id, name = ANONYMOUS }: PresenceSession): PresenceMember {
  return name === ANONYMOUS ? { id: `connection:${id}`, name: "" } : { id: `user:${name}`, name };
}

function findRefusal({ visitor }: PresenceSession, topic: string): string | undefined {
  if (visitor.maySubscribe(topic)) return undefined;
  const reason = "this needs the permission to subscribe to it";
  return `${formatClientName(visitor)} may not enter the presence list of ${JSON.stringify(topic)}: ${reason}`;
}
