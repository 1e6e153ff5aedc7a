/**
 * Tells a user at a terminal that a delayed event needs a running process. A directory or a database has none of its own.
 *
 * @module
 */
import { isPath, parseDatabasePath } from "../../core/bus/address.ts";
import { quoteShellWord } from "../../platform/encoding/printable.ts";
import { describeLockHolders } from "../../platform/files/lock_holders.ts";
import { formatLocalTime } from "../options/time.ts";
import { logLine } from "./failure.ts";

/**
 * Writes the hint, unless another process has the bus open. Only Linux reports that, so other systems always get it.
 *
 * @param due when the next event is due, in the form of `formatTime`
 */
export function warnIfNoScheduler(commandName: string, address: string, due: string): void {
  if (!Deno.stderr.isTerminal()) return;
  const files = listLockedFiles(address);
  if (files.length === 0 || describeLockHolders(files).length > 0) return;
  const bus = quoteShellWord(address);
  logLine(
    commandName,
    `an event is due at ${formatLocalTime(due)}, but only a running ollie publishes it; ` +
      `keep ollie sub -m ${bus} or ollie hub ${bus} running, or run ollie tick ${bus} from cron`,
  );
}

/** Lists the files of which each subscriber, worker and server locks one; none if the bus is a server. */
function listLockedFiles(address: string): string[] {
  if (address.startsWith("sqlite:")) return [parseDatabasePath(address)];
  if (!isPath(address) && !address.startsWith("dir:")) return [];
  const directory = address.replace(/^dir:/, "");
  return [`${directory}/index/events.db`, `${directory}/work/groups.db`];
}
