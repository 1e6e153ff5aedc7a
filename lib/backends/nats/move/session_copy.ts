/**
 * Copies the sessions and wills of MQTT clients. They keep their positions on the old bus, as cursors do.
 *
 * @module
 */
import { RefusedEventError } from "../../../platform/errors/bus_error.ts";
import type { MoveSource } from "../../store/move/source.ts";
import { readAllSessions } from "../../store/stored_sessions.ts";
import { SessionRecords, toShareKey } from "../sessions/session_records.ts";
import type { SideStream } from "../stream/side_stream.ts";

/** Number of records that are written at the same time. */
const BATCH_SIZE = 100;

/** Replaces the sessions of a bus, and reports each that is too long. */
export async function copySessions(source: MoveSource, sessionStream: SideStream, busPrefix: string): Promise<void> {
  const { sql } = source.store;
  const side = await sessionStream.open(sql.get("SELECT 1 FROM sessions") !== undefined);
  if (side === undefined) return;
  const records = new SessionRecords(side, busPrefix);
  await side.stream.purge({ filter: records.filter });
  const reportLoss = (subject: string) => (error: unknown) => {
    if (!(error instanceof RefusedEventError)) throw error;
    source.reportLoss(`${subject}: ${error.message}`);
  };
  function* write(): Generator<Promise<unknown>> {
    for (const { head, ...body } of readAllSessions(sql)) {
      yield records.writeSession({ head, body }, 0).catch(reportLoss(`the session of ${JSON.stringify(head.client)}`));
    }
    for (const [name, state] of sql.allArrays<[string, string]>("SELECT name, position FROM shares")) {
      yield records.write(toShareKey(name), null, state).catch(reportLoss("a shared subscription"));
    }
  }
  const batch = [];
  for (const writing of write()) if (batch.push(writing) === BATCH_SIZE) await Promise.all(batch.splice(0));
  await Promise.all(batch);
}
