/**
 * The sessions on NATS, as one MQTT server uses them. The revision of a session's record is its lease: each write names
 * the revision that it replaces, so it fails once another server has taken the session.
 *
 * NATS cannot make one write depend on another. So a share is first written within the session whose lease it needs, and
 * then to its own record.
 *
 * @module
 */
import type {
  DueWill,
  LeasedSession,
  SessionChange,
  SessionRequest,
  SessionServer,
  SessionSweep,
  ShareChange,
  StoredSession,
} from "../../../core/bus/session_store.ts";
import { RefusedEventError } from "../../../platform/errors/bus_error.ts";
import { realTime } from "../../../platform/time/clock.ts";
import {
  hasExpired,
  isWillDue,
  leavesNothing,
  planOpen,
  selectHeldShares,
  SWEEP_SIZE,
} from "../../store/session_rules.ts";
import type { SideStream } from "../stream/side_stream.ts";
import { Heartbeats } from "./heartbeats.ts";
import { type IndexEntry, isSession, SessionIndex, TOMBSTONE_MS } from "./session_index.ts";
import {
  type RecordKey,
  type SessionBody,
  type SessionRecord,
  type SessionRecords,
  type SessionVersion,
  toSessionKey,
  toShareKey,
  toShareTag,
} from "./session_records.ts";

/** The sessions of one server. */
export class NatsSessionServer implements SessionServer {
  readonly #sideStream: SideStream;
  readonly #records: SessionRecords;
  readonly #index: SessionIndex;
  readonly #heartbeats: Heartbeats;
  readonly #log: (message: string) => void;
  /** The last written version of each connection's session, by lease. */
  readonly #connections = new Map<string, SessionVersion & { readonly key: RecordKey }>();

  constructor(sideStream: SideStream, records: SessionRecords, log: (message: string) => void) {
    this.#sideStream = sideStream;
    this.#records = records;
    this.#index = new SessionIndex(records);
    this.#heartbeats = new Heartbeats(records, this.#index);
    this.#log = log;
  }

  /** Uses each right that the server needs, so that a missing one shows now. */
  async start(): Promise<void> {
    await this.#records.readSession(toSessionKey({ user: "", client: "" }));
    await this.#index.update();
    await this.#heartbeats.start();
  }

  open(request: SessionRequest): Promise<StoredSession | "new" | "full" | DueWill> {
    const { user, client, lease, lifetimeMs, will } = request;
    const key = toSessionKey(request);
    return this.#request(async () => {
      for (;;) {
        const { revision, record } = await this.#records.readSession(key);
        const plan = planOpen(record?.head, request, () => this.#index.countSessions(user));
        if (plan === "full") return plan;
        if (record !== undefined && plan === "publish the will") return toDueWill(record);
        const { state, subscriptions = [], shares } = plan === "resume" && record?.body || {};
        const head = { user, client, lease, lifetimeMs, willDelayMs: will?.delayMs, server: this.#heartbeats.key };
        const body = { state, subscriptions, shares, will: will?.event };
        const written = await this.#records.writeSession({ head, body }, revision).catch((error) => {
          // Only a takeover needs this record, so a full stream does not refuse the client.
          if (leavesNothing(request) && !record?.head.lifetimeMs) return "unrecorded" as const;
          throw error;
        });
        if (written === "unrecorded") return "new";
        if (written === undefined) continue;
        this.#addToIndex(key, written);
        this.#connections.set(lease, { ...written, key });
        return plan === "resume" ? { state, subscriptions } : "new";
      }
    });
  }

  save(changes: readonly SessionChange[], shares: readonly ShareChange[]): Promise<boolean[]> {
    return this.#request(async () => {
      const sharesByLease = Map.groupBy(shares, ({ lease }) => lease);
      const results = await awaitAll(changes.map((it) => this.#saveSession(it, sharesByLease.get(it.lease))));
      await awaitAll(selectHeldShares(shares, changes, results).map((share) => this.#saveShare(share)));
      return results;
    });
  }

  async #saveSession(change: SessionChange, shares: SessionBody["shares"]): Promise<boolean> {
    const known = this.#connections.get(change.lease);
    if (known === undefined) return false;
    const update = (apply: (record: SessionRecord) => SessionRecord) =>
      this.#update(known.key, (record) => isConnection(record, change.lease) ? apply(record) : undefined, known);
    const written = await update((record) => applyChange(record, change, shares)).catch(async (error) => {
      // No retry would fit, so the session ends its connection as it was last saved.
      if (!(error instanceof RefusedEventError)) throw error;
      this.#log(`cannot save the session of ${JSON.stringify(change.client)}: ${error.message}; raise max_payload`);
      await update((record) => disconnect(applyChange(record, { ...change, state: undefined, subscriptions: [] })));
    });
    if (written === undefined || change.release !== undefined) this.#connections.delete(change.lease);
    else this.#connections.set(change.lease, { ...written, key: known.key });
    return written !== undefined;
  }

  async #saveShare({ name, state }: ShareChange): Promise<void> {
    await this.#records.write(toShareKey(name), null, state).catch((error) => {
      if (!(error instanceof RefusedEventError)) throw error;
      this.#log(`cannot save a shared subscription, so its messages may repeat: ${error.message}; raise max_payload`);
    });
  }

  readShare(name: string): Promise<string | undefined> {
    const key = toShareKey(name);
    return this.#request(async () => {
      await this.#index.update();
      if (!this.#index.isShareNamed(toShareTag(key))) return undefined;
      const { revision, state } = await this.#records.readShare(key);
      const unfinished = await this.#findShareChange(name, state, revision);
      if (unfinished !== undefined) await this.#saveShare(unfinished);
      return unfinished?.state ?? state;
    });
  }

  /** Returns the change of a share that a session has, and that the share's own record lacks. */
  async #findShareChange(name: string, state: string | undefined, after: number): Promise<ShareChange | undefined> {
    const tag = toShareTag(toShareKey(name));
    const members = this.#index.entries.values()
      .filter(({ revision, head }) => revision > after && isSession(head) && head.shares?.includes(tag)).toArray();
    for (const { key } of members.sort((a, b) => b.revision - a.revision)) {
      const { record } = await this.#records.readSession(key);
      const change = record?.body.shares?.find((it) => it.name === name && it.previous === state && it.state !== state);
      if (change !== undefined) return change;
    }
  }

  sweep(): Promise<SessionSweep> {
    return this.#request(async () => {
      // If an operator has removed the stream, this creates it again.
      await this.#sideStream.open(true);
      const { count } = this.#heartbeats;
      const earlierConnections = [...this.#connections];
      await this.#index.update();
      const wills: DueWill[] = [];
      const lost: string[] = [];
      const tasks = this.#index.entries.values().map((entry) => this.#sweepEntry(entry, count, wills));
      await Promise.all(tasks.filter((task) => task !== undefined).take(SWEEP_SIZE).toArray());
      for (const [lease, { key }] of earlierConnections) {
        if (await this.#isLost(key, lease) && this.#connections.delete(lease)) lost.push(lease);
      }
      return { wills, expired: [], lost };
    });
  }

  /** The index only raises a suspicion, since it can lack a record that was replaced while it was read. */
  #isLost(key: RecordKey, lease: string): Promise<boolean> | boolean {
    const head = this.#index.entries.get(key)?.head;
    if (!this.#connections.has(lease) || (isSession(head) && isConnection({ head }, lease))) return false;
    return this.#records.readSession(key).then(({ record }) => !isConnection(record, lease));
  }

  /** Returns the work that a record needs, if any. */
  #sweepEntry(entry: IndexEntry, count: number, wills: DueWill[]): Promise<unknown> | undefined {
    const { key, head, seenAt } = entry;
    if (!isSession(head)) {
      const isNeeded = key.startsWith("server.")
        ? !this.#heartbeats.isDead(key, count)
        : key.startsWith("share.") && this.#index.isShareNamed(toShareTag(key));
      return isNeeded || realTime.now() - seenAt < TOMBSTONE_MS ? undefined : this.#remove(entry);
    }
    const { server, lease } = head;
    if (server !== undefined && this.#heartbeats.isDead(server, count)) {
      return this.#update(key, (record) => record?.head.server === server ? abandon(record) : undefined)
        .then(() => this.#findWill(key, wills));
    }
    // Only the server that had the connection can check its token again.
    if (isWillDue(head)) {
      return (server ?? this.#heartbeats.key) === this.#heartbeats.key ? this.#findWill(key, wills) : undefined;
    }
    if (!hasExpired(head)) return undefined;
    return this.#update(key, (record) => record?.head.lease === lease ? record : undefined);
  }

  async #findWill(key: RecordKey, wills: DueWill[]): Promise<void> {
    const version = await this.#records.readSession(key);
    this.#addToIndex(key, version);
    if (version.record !== undefined && isWillDue(version.record.head)) wills.push(toDueWill(version.record));
  }

  /** Removes a record that no server needs. A failure does not matter: mostly, another server has been faster. */
  async #remove({ key, revision }: IndexEntry): Promise<void> {
    const { manager, name } = this.#records.stream;
    this.#index.delete(key);
    this.#heartbeats.forget(key);
    await manager.streams.deleteMessage(name, revision, false).catch(() => {});
  }

  async deleteWill(will: LeasedSession): Promise<void> {
    const removeWill = ({ head, body }: SessionRecord): SessionRecord => ({
      head: { ...head, willDelayMs: undefined, server: head.disconnected === undefined ? head.server : undefined },
      body: { ...body, will: undefined },
    });
    await this.#request(() =>
      this.#update(toSessionKey(will), (record) => record?.head.lease === will.lease ? removeWill(record) : undefined)
    );
  }

  /** Changes a session, and returns the version that it has written. */
  async #update(...parameters: Parameters<SessionRecords["updateSession"]>): Promise<SessionVersion | undefined> {
    const { before, after } = await this.#records.updateSession(...parameters);
    this.#addToIndex(parameters[0], after ?? before);
    return after;
  }

  #addToIndex(key: RecordKey, { revision, record }: SessionVersion): void {
    if (revision === 0) this.#index.delete(key);
    else this.#index.add({ key, revision, head: record?.head ?? null });
  }

  #request<Result>(request: () => Promise<Result>): Promise<Result> {
    return this.#records.stream.requestOnce("use the sessions", request);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#index[Symbol.dispose]();
    await this.#heartbeats[Symbol.asyncDispose]();
  }
}

/** Whether a connection still has its session. */
function isConnection<Found extends Pick<SessionRecord, "head">>(
  record: Found | undefined,
  lease: string,
): record is Found {
  return record?.head.lease === lease && record.head.disconnected === undefined;
}

/** Waits for all writes, also after a failure. The next save must know the revisions that this one has written. */
async function awaitAll<Result>(writes: readonly Promise<Result>[]): Promise<Result[]> {
  await Promise.allSettled(writes);
  return await Promise.all(writes);
}

function applyChange(
  { head, body }: SessionRecord,
  change: SessionChange,
  shares?: SessionBody["shares"],
): SessionRecord {
  const { state = body.state, unsubscribed, release } = change;
  const byFilter = new Map([...body.subscriptions, ...change.subscriptions].map((it) => [it.filter, it]));
  for (const filter of unsubscribed) byFilter.delete(filter);
  const subscriptions = [...byFilter.values()];
  if (release === undefined) return { head, body: { ...body, state, subscriptions, shares } };
  const { lifetimeMs, will } = release;
  return disconnect({
    head: { ...head, lifetimeMs, willDelayMs: will?.delayMs },
    body: { state, subscriptions, shares, will: will?.event },
  });
}

/** Ends the connection of a session, if it has one. Its server keeps only a waiting will. */
export function disconnect({ head, body }: SessionRecord): SessionRecord {
  const server = head.willDelayMs === undefined ? undefined : head.server;
  return { head: { ...head, disconnected: head.disconnected ?? Date.now(), server }, body };
}

/** Takes a session from its dead server. */
function abandon({ head, body }: SessionRecord): SessionRecord {
  return disconnect({ head: { ...head, server: undefined }, body });
}

function toDueWill({ head: { user, client, lease }, body: { will = "" } }: SessionRecord): DueWill {
  return { user, client, lease, event: will };
}
