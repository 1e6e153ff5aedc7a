/**
 * The sessions of MQTT clients on NATS, as an operator uses them. Any hub of the bus can resume each.
 *
 * @module
 */
import type { SessionName, SessionServer, SessionStatus, SessionStore } from "../../../core/bus/session_store.ts";
import { parseEpochMs } from "../../../platform/time/clock.ts";
import { toStatuses } from "../../store/session_rules.ts";
import { StreamReplay } from "../stream/replay.ts";
import type { SideStream } from "../stream/side_stream.ts";
import type { Stream } from "../stream/stream.ts";
import { SILENCE_MS } from "./heartbeats.ts";
import { disconnect, NatsSessionServer } from "./nats_session_server.ts";
import {
  parseListedRecord,
  parseSession,
  type RecordHead,
  type SessionRecord,
  SessionRecords,
  toSessionKey,
} from "./session_records.ts";

/** The streams of a connected bus. */
export interface SessionStreams {
  readonly stream: Stream;
  readonly sessionStream: SideStream;
}

/** The sessions of one bus. */
export class NatsSessions implements SessionStore {
  readonly #connect: () => Promise<SessionStreams>;
  readonly #log: (message: string) => void;

  constructor(connect: () => Promise<SessionStreams>, log: (message: string) => void) {
    this.#connect = connect;
    this.#log = log;
  }

  async list(): Promise<SessionStatus[]> {
    return await this.#useRecords("list the sessions", listSessions) ?? [];
  }

  async delete(name: SessionName): Promise<boolean> {
    const end = (record: SessionRecord | undefined) =>
      record?.head.lifetimeMs
        ? disconnect({
          head: { ...record.head, lifetimeMs: 0 },
          body: { state: undefined, subscriptions: [], will: record.body.will },
        })
        : undefined;
    const result = await this.#useRecords(
      "delete a session",
      (records) => records.updateSession(toSessionKey(name), end),
    );
    return result?.after !== undefined;
  }

  async addServer(): Promise<SessionServer> {
    const { stream, sessionStream } = await this.#connect();
    return await stream.requestOnce("store sessions", async () => {
      await using cleanup = new AsyncDisposableStack();
      const records = new SessionRecords(await sessionStream.open(true), stream.prefix);
      const server = cleanup.use(new NatsSessionServer(sessionStream, records, this.#log));
      await server.start();
      cleanup.move();
      return server;
    });
  }

  /** Returns `undefined` if no server has stored sessions yet. */
  async #useRecords<Result>(
    action: string,
    use: (records: SessionRecords) => Promise<Result>,
  ): Promise<Result | undefined> {
    const { stream, sessionStream } = await this.#connect();
    return await stream.requestOnce(action, async () => {
      const side = await sessionStream.open(false);
      return side && await use(new SessionRecords(side, stream.prefix));
    });
  }
}

async function listSessions({ stream, filter }: SessionRecords): Promise<SessionStatus[]> {
  const sessions = new Map<string, { readonly head: RecordHead; readonly filters: string[] }>();
  const running = new Set<string | undefined>();
  for await (
    const { messages } of new StreamReplay(stream, [filter], { after: 0 }, { startsFull: true }).readBatches()
  ) {
    for (const message of messages) {
      const { key, head } = parseListedRecord(message);
      if (head === "running" && Date.now() - parseEpochMs(message.event.time) < SILENCE_MS) running.add(key);
      const record = parseSession(message);
      if (record === undefined) sessions.delete(key);
      else {sessions.set(key, {
          head: record.head,
          filters: record.body.subscriptions.map(({ filter }) => filter).sort(),
        });}
    }
  }
  // The clients of a killed server are offline, although no other server has released their sessions yet.
  const statuses = sessions.values().flatMap(({ head, filters }) =>
    toStatuses(running.has(head.server) ? head : { ...head, disconnected: head.disconnected ?? Date.now() }, filters)
  );
  const toName = ({ user, client }: SessionName) => `${user} ${client}`;
  return statuses.toArray().sort((a, b) => toName(a) < toName(b) ? -1 : 1);
}
