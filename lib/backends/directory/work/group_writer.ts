/**
 * Commits the changes of a directory's work groups. It blocks while SQLite syncs, so it usually runs in the writer
 * thread.
 *
 * @module
 */
import { ignoreNotFound } from "../../../platform/files/paths.ts";
import type { Outcome, Transaction } from "../../../platform/sqlite/group_commit.ts";
import { JobStore } from "../../store/work/job_store.ts";
import type { Writer } from "../../store/writer_thread.ts";
import { EventFiles } from "../event_files.ts";
import { isEventName } from "../name.ts";
import { DirectoryGroupDatabase } from "./group_database.ts";

/** The writing connection to the groups of one directory. */
export interface GroupWriter extends Writer {
  commit(transaction: Transaction): Promise<Outcome[]>;
}

/** Opens the database of the groups, which must exist. */
export async function openWriter(busPath: string): Promise<GroupWriter> {
  const database = await DirectoryGroupDatabase.open(busPath);
  const files = new EventFiles(busPath);
  const store = new JobStore(database.sql, {
    isLowOnSpace: () => database.isLowOnSpace,
    isStored: (id) => isEventName(id) && ignoreNotFound(() => Deno.lstatSync(`${busPath}/events/${id}`)) !== undefined,
    read(_group, id) {
      const event = files.read(id);
      return typeof event === "string" ? undefined : event;
    },
  });
  return {
    commit: ({ commands, sync }) => database.write(() => store.apply(commands), sync),
    close: () => database[Symbol.dispose](),
  };
}
