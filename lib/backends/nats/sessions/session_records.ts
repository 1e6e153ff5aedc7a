/**
 * The side stream with the sessions of MQTT clients. Like a key-value bucket, it keeps the last message of each subject,
 * and a write can demand the revision that it replaces. A subject ends with a kind and the hash of a name:
 *
 * | kind | head, in the header `Ollie-Head` | body, as compressed JSON |
 * | --- | --- | --- |
 * | `session` | a {@linkcode RecordHead}; `null` for a tombstone | a {@linkcode SessionBody} |
 * | `share` | `null` | the state of a shared subscription |
 * | `server` | `"running"` or `"stopped"`, which is a heartbeat | `null` |
 *
 * @module
 */
import type { SessionName, ShareChange, StoredSession } from "../../../core/bus/session_store.ts";
import { loadBuiltinModule } from "../../../platform/runtime/node.ts";
import { hasExpired, type SessionHead } from "../../store/session_rules.ts";
import { findHeaderValue, type HeaderLine } from "../headers.ts";
import { fetchStoredMessage, type StreamMessage } from "../message.ts";
import { compareAndSwapMessage, type OpenSideStream, SideStream } from "../stream/side_stream.ts";
import type { Stream } from "../stream/stream.ts";

const HEAD_HEADER = "Ollie-Head";

/** Characters of a hash that names a session or a bus. */
const KEY_CHARACTERS = 22;

/** Characters of a hash in the list of a session's shares. NATS allows 64 KB of headers, and a server 7,500 shares. */
const SHARE_TAG_CHARACTERS = 7;

/** The kind of a record, a dot, and its name. */
export type RecordKey = `${"session" | "share" | "server"}.${string}`;

/** The part of a session that each server knows. */
export interface RecordHead extends SessionHead {
  /** The server that has the connection, or the login for its waiting will. */
  readonly server?: string | undefined;
  /** The tags of its shared subscriptions, joined by dots. */
  readonly shares?: string;
}

/** The part of a session that a server reads only when it needs that session. */
export interface SessionBody extends StoredSession {
  readonly will?: string | undefined;
  /** The shares of the last save. They are written after the session, so a kill may have left them only here. */
  readonly shares?: readonly ShareChange[] | undefined;
}

export interface SessionRecord {
  readonly head: RecordHead;
  readonly body: SessionBody;
}

/** The last message of a session's subject. The revision is 0 if there is none. */
export interface SessionVersion {
  readonly revision: number;
  readonly record: SessionRecord | undefined;
}

/** A record as a reader of all heads gets it. */
export interface ListedRecord {
  readonly key: RecordKey;
  readonly revision: number;
  readonly head: RecordHead | "running" | "stopped" | null;
}

export function toSessionKey({ user, client }: SessionName): RecordKey {
  return `session.${hashName(`${user} ${client}`)}`;
}

export function toShareKey(name: string): RecordKey {
  return `share.${hashName(name)}`;
}

/** Returns the tag by which the head of a session names a share. */
export function toShareTag(key: RecordKey): string {
  return key.slice(-SHARE_TAG_CHARACTERS);
}

/** Returns the side stream of the sessions. Several buses may share it. */
export function createSessionStream(busStream: Stream): SideStream {
  return new SideStream(busStream, "sessions");
}

/** The records of one bus. Its methods throw the errors of NATS. */
export class SessionRecords {
  readonly stream: Stream;
  /** Matches the subjects of all records. */
  readonly filter: string;
  readonly #side: OpenSideStream;
  readonly #prefix: string;

  constructor(side: OpenSideStream, busPrefix: string) {
    this.stream = side.stream;
    this.#side = side;
    this.#prefix = `${side.stream.prefix}.${hashName(busPrefix)}.`;
    this.filter = `${this.#prefix}>`;
  }

  async readSession(key: RecordKey): Promise<SessionVersion> {
    const message = await fetchStoredMessage(this.stream, { last_by_subj: this.#prefix + key });
    return { revision: message?.sequence ?? 0, record: message && parseSession(message) };
  }

  async readShare(key: RecordKey): Promise<{ readonly revision: number; readonly state?: string }> {
    const message = await fetchStoredMessage(this.stream, { last_by_subj: this.#prefix + key });
    return { revision: message?.sequence ?? 0, state: message && decodeBody<string>(message.event.payload) };
  }

  /**
   * Replaces one revision of a session. A session that has ended, and has no will left, becomes a tombstone.
   *
   * @returns `undefined` if another process has changed the session
   */
  async writeSession({ head, body }: SessionRecord, revision: number): Promise<SessionVersion | undefined> {
    const tags = body.subscriptions.flatMap(({ share }) => share === undefined ? [] : toShareTag(toShareKey(share)));
    const isOver = hasExpired(head) && head.willDelayMs === undefined;
    const record = isOver ? undefined : { head: { ...head, shares: tags.join(".") }, body };
    const subject = this.#prefix + toSessionKey(head);
    const [payload, lines] = [encodeBody(record?.body), encodeHead(record?.head)];
    const written = await compareAndSwapMessage(this.#side, { subject, revision }, payload, lines);
    return written === undefined ? undefined : { revision: written, record };
  }

  /**
   * Changes a session. If another process changes it meanwhile, this begins again.
   *
   * @param change returns the new record; `undefined` leaves the old one
   * @param known a version that is likely to be the last. The write then begins before this returns
   * @returns the version that `change` has last seen, and the one that it has made
   */
  async updateSession(
    key: RecordKey,
    change: (record: SessionRecord | undefined) => SessionRecord | undefined,
    known?: SessionVersion,
  ): Promise<{ readonly before: SessionVersion; readonly after?: SessionVersion }> {
    for (let before = known ?? await this.readSession(key);; before = await this.readSession(key)) {
      const record = change(before.record);
      if (record === undefined) return { before };
      const after = await this.writeSession(record, before.revision);
      if (after !== undefined) return { before, after };
    }
  }

  /** Writes a share or a heartbeat. */
  async write(key: RecordKey, head: "running" | "stopped" | null, body?: string): Promise<void> {
    await this.#side.publisher.publish(this.#prefix + key, encodeBody(body), {}, encodeHead(head));
  }
}

/** Returns the key and the head of a message. */
export function parseListedRecord({ event: { topic }, sequence, lines }: StreamMessage): ListedRecord {
  // Only Ollie writes to this stream.
  return { key: topic.slice(KEY_CHARACTERS + 1) as RecordKey, revision: sequence, head: decodeHead(lines) };
}

/** Returns the session of a message; `undefined` for any other record. */
export function parseSession({ event, lines }: Pick<StreamMessage, "event" | "lines">): SessionRecord | undefined {
  const head = decodeHead(lines);
  return head === null || typeof head === "string" ? undefined : { head, body: decodeBody(event.payload) };
}

function hashName(name: string): string {
  return loadBuiltinModule("node:crypto").hash("sha256", name, "base64url").slice(0, KEY_CHARACTERS);
}

function encodeHead(head: ListedRecord["head"] = null): HeaderLine[] {
  return [[HEAD_HEADER, encodeURI(JSON.stringify(head))]];
}

function decodeHead(lines: readonly HeaderLine[]): ListedRecord["head"] {
  // JSON writes `Infinity` as `null`.
  const revive = (name: string, value: unknown) => name === "lifetimeMs" ? value ?? Infinity : value;
  return JSON.parse(decodeURI(findHeaderValue(lines, HEAD_HEADER) ?? "null"), revive);
}

/** Compression lets a session with 10,000 filters fit into a message. */
function encodeBody(body: unknown = null): Uint8Array {
  return loadBuiltinModule("node:zlib").gzipSync(JSON.stringify(body), { level: 1 });
}

function decodeBody<Body>(bytes: Uint8Array): Body {
  return JSON.parse(loadBuiltinModule("node:zlib").gunzipSync(bytes).toString());
}
