/**
 * Queries the operating system about a directory: rights, file system, free space, and limits on watching files.
 *
 * WORKAROUND(Deno 2.9.6): Deno reports little of this to a program with limited permissions, and does not let it read
 * `/proc`. So a shell runs a fixed script, which only reads. The directory is an argument of the script, so its name
 * cannot become a command.
 *
 * @module
 */
import { type DiskSpace, measureDisk } from "../../../platform/files/free_space.ts";
import { CommandError } from "../../errors.ts";

/**
 * The script. Each line of its output is a name, a tab and a value. A program that is missing leaves its value empty.
 */
const SCRIPT = `
LC_ALL=C; export LC_ALL
say() { printf '%s\\t%s\\n' "$1" "$2"; }
say user "$(id -u 2>/dev/null)"
say groups "$(id -G 2>/dev/null)"
for part in . events tmp; do
  may=
  [ -r "$1/$part" ] && may=r
  [ -w "$1/$part" ] && may=\${may}w
  [ -x "$1/$part" ] && may=\${may}x
  say "may $part" "$may"
done
# The stat of BSD refuses -c, and its df prints other columns.
if type=$(stat -c %T -f "$1" 2>/dev/null); then
  say type "$type"
  say inodes "$(df -Pi "$1" 2>/dev/null | tail -n 1)"
fi
say watches "$(cat /proc/sys/fs/inotify/max_user_watches 2>/dev/null)"
say instances "$(cat /proc/sys/fs/inotify/max_user_instances 2>/dev/null)"
set --
for process in /proc/[0-9]*; do [ -O "$process" ] && set -- "$@" "$process/fdinfo"; done
[ $# -gt 0 ] && grep -rsc '^inotify ' "$@" 2>/dev/null | sed -n 's/.*:\\([1-9][0-9]*\\)$/used\\t\\1/p'
exit 0
`;

/** A resource of which there is a limited amount. */
export interface Usage {
  /** Amount in use, in the unit of `total`. */
  readonly used: number;
  /** The limit. */
  readonly total: number;
}

/** A user's uid and gids. */
export interface Account {
  /** The user id; `null` stands for a user who owns no file. */
  readonly uid: number | null;
  readonly groups: readonly number[];
}

/** A part of the bus whose rights are checked; `.` is its directory. */
export type CheckedPart = "." | "events" | "tmp";

/** Properties of a directory and its host. An unavailable value is `undefined`. */
export interface SystemFacts {
  /** The user of this process. */
  readonly account: Account | undefined;
  /** This user's rights on each part: some of `r`, `w` and `x`. */
  readonly rights: Readonly<Record<CheckedPart, string>>;
  /** The type of the file system, such as `ext2/ext3` or `nfs`. */
  readonly fileSystem: string | undefined;
  readonly space: DiskSpace | undefined;
  /** Inodes of the file system: each file takes one. */
  readonly inodes: Usage | undefined;
  /** Watches of this user. Each watched directory takes one. */
  readonly watches: Usage | undefined;
  /** Inotify instances of this user: about one for each process that watches files. */
  readonly inotifyInstances: Usage | undefined;
}

/**
 * Runs the script. Requires `--allow-run`.
 *
 * @throws {CommandError} If there is no shell.
 */
export function readSystemFacts(path: string): SystemFacts {
  // A name that begins with a dash would be an option of the programs in the script.
  const directory = path.startsWith("-") ? `./${path}` : path;
  return { ...parseSystemFacts(runScript(directory)), space: measureDisk(path) };
}

function runScript(directory: string): string {
  try {
    const { stdout } = new Deno.Command("/bin/sh", {
      args: ["-c", SCRIPT, "sh", directory],
      stdin: "null",
      stderr: "null",
    }).outputSync();
    return new TextDecoder().decode(stdout);
  } catch (error) {
    throw new CommandError("cannot examine the system: there is no /bin/sh that this program may start", {
      cause: error,
    });
  }
}

/**
 * Parses the output of the script.
 *
 * @param text lines with a name, a tab and a value
 */
export function parseSystemFacts(text: string): Omit<SystemFacts, "space"> {
  const lines = text.split("\n").map((line) => line.split("\t"));
  const getValue = (name: string) => lines.find(([key]) => key === name)?.[1] || undefined;
  const user = getValue("user");
  const watchesUsed = lines.filter(([name]) => name === "used").map(([, count]) => Number(count));
  const toUsage = (name: string, used: number): Usage | undefined => {
    const total = Number(getValue(name));
    return total > 0 ? { used, total } : undefined;
  };
  return {
    account: user === undefined
      ? undefined
      : { uid: Number(user), groups: getValue("groups")?.split(" ").map(Number) ?? [] },
    rights: { ".": getValue("may .") ?? "", events: getValue("may events") ?? "", tmp: getValue("may tmp") ?? "" },
    fileSystem: getValue("type"),
    inodes: parseUsage(getValue("inodes")),
    watches: toUsage("watches", watchesUsed.reduce((sum, count) => sum + count, 0)),
    inotifyInstances: toUsage("instances", watchesUsed.length),
  };
}

/** Parses the last line of `df -Pi`. */
function parseUsage(line: string | undefined): Usage | undefined {
  const [, total, , available] = /\s(\d+)\s+(\d+)\s+(\d+)\s+(?:\d+%|-)\s/.exec(line ?? "") ?? [];
  // Some file systems have no fixed number of inodes, and report none.
  return Number(total) > 0 ? { used: Number(total) - Number(available), total: Number(total) } : undefined;
}
