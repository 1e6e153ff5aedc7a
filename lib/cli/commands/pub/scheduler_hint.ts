/**
 * Tells a user at a terminal that a delayed event needs a running process. A directory or a SQLite bus has none of its
 * own.
 *
 * @module
 */
import { SHARED_INDEX_FILE } from "../../../backends/directory/index/database.ts";
import { DATABASE_FILE } from "../../../backends/directory/work/database.ts";
import { isPath, parseDatabasePath } from "../../../core/bus/address.ts";
import { describeLockHolders } from "../../../platform/files/lock_holders.ts";
import { formatLocalTime } from "../../options/time.ts";
import { logLine } from "../../output/failure.ts";

/**
 * Writes the hint, unless another process has the bus open. Only Linux reports that, so other systems always get it.
 *
 * @param due when the event is due, in the form of `formatTime`
 */
export function warnIfNoScheduler(address: string, due: string): void {
  const files = listLockedFiles(address);
  if (files.length === 0 || describeLockHolders(files).length > 0) return;
  const reason = `the event is due at ${formatLocalTime(due)}, but an ollie process must run then to publish it`;
  logLine(
    "ollie pub",
    `${reason}; keep "ollie hub" or "ollie sub -m" running on this bus, or run "ollie tick" from cron`,
  );
}

/** Lists the files of which each subscriber, worker and server locks one; none if the bus is a server. */
function listLockedFiles(address: string): string[] {
  if (address.startsWith("sqlite:")) return [parseDatabasePath(address)];
  if (!isPath(address) && !address.startsWith("dir:")) return [];
  const directory = address.replace(/^dir:/, "");
  return [`${directory}/index/${SHARED_INDEX_FILE}`, `${directory}/work/${DATABASE_FILE}`];
}
