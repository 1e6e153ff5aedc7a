/**
 * The checks of `ollie doctor` for a directory. They repair nothing but its index.
 *
 * @module
 */
import { hasIdentity, readOrCreateIdentity } from "../../../backends/directory/identity.ts";
import { SHARED_INDEX_FILE } from "../../../backends/directory/index/database.ts";
import { LARGE_DIRECTORY_FILES, LARGE_DIRECTORY_REMEDY } from "../../../backends/directory/index/listing.ts";
import { repairIndex } from "../../../backends/directory/index/repair.ts";
import {
  checkSubdirectory,
  NO_COLONS_REASON,
  refusesColons,
  statEvent,
  type Subdirectory,
} from "../../../backends/directory/layout.ts";
import { isUnusedBackup } from "../../../backends/directory/backup/mark.ts";
import { hasEventsDirectory, isBusDirectory } from "../../../backends/directory/presence.ts";
import { INCOMPLETE_EVENT_REMEDY, readSidecars } from "../../../backends/directory/sidecars.ts";
import { DATABASE_FILE, SharedDatabase } from "../../../backends/directory/work/database.ts";
import { isEventName, mayBeCopiedByLink, parseNameTime } from "../../../backends/store/event_name.ts";
import { FORMAT } from "../../../backends/store/format.ts";
import { readFence } from "../../../backends/store/move/fence.ts";
import { formatSize } from "../../../platform/encoding/bytes.ts";
import { inflect } from "../../../platform/encoding/plural.ts";
import type { DiskSpace } from "../../../platform/files/free_space.ts";
import { LOCAL_MARKER } from "../../../platform/files/network_file_system.ts";
import { getLastName, getParentDirectory, ignoreNotFound, resolvePath } from "../../../platform/files/paths.ts";
import { PinnedPath } from "../../../platform/files/pinned_path.ts";
import { isTrustedPath } from "../../../platform/files/trust.ts";
import {
  GROUP_WRITE,
  ignorePrivateGroup,
  isPublicDirectory,
  OTHERS_WRITE,
  STICKY_BIT,
  TEMPORARY_FILE_PREFIX,
} from "../../../platform/files/writer.ts";
import { errorReason, isWriteRefused, tryOrUndefined } from "../../../platform/runtime/errors.ts";
import type { FileInfo } from "../../../platform/runtime/system.ts";
import { CorruptDatabaseError, isCorrupt } from "../../../platform/sqlite/sqlite.ts";
import { UnusableDatabaseError } from "../../../platform/sqlite/unusable_database.ts";
import { parseEpochMs } from "../../../platform/time/clock.ts";
import { formatDuration } from "../../../platform/time/duration.ts";
import { ProgressBar } from "../../output/progress.ts";
import { errorToFinding, type Finding, note, ok, problem, UNUSED_BACKUP } from "./finding.ts";
import type { Account, SystemFacts, Usage } from "./system_facts.ts";

/** Parts of a bus where several users may write. */
const SHARED_PARTS: readonly Subdirectory[] = ["events", "tmp", "headers", "via", "work"];

/** File systems whose changes by other machines cause no watch events here. */
const NETWORK_FILE_SYSTEMS =
  /^(?:nfs|cifs|smb|9p|v9fs|ceph|afs|lustre|gpfs|gfs|ocfs|fuse$|fuse\.|fuseblk|virtiofs|vboxsf)/i;

/** Directories that a boot empties, or whose old files systemd-tmpfiles(8) and macOS remove. */
const TEMPORARY_DIRECTORIES = ["/tmp", "/var/tmp", "/run/user", "/var/folders"];

/** How far clocks may differ before a check reports it, in milliseconds. */
export const CLOCK_TOLERANCE_MS = 2000;

/** Age from which on a file in `tmp/` counts as left by a killed publisher, in milliseconds, as for `ollie prune`. */
const ORPHAN_AGE_MS = 3_600_000;

/** A check reports a limit if at least this fraction of it is in use. */
const USAGE_THRESHOLD = 0.95;

/** The text that Syncthing, or Dropbox and Nextcloud, insert into the name of a file that two machines have changed. */
const CONFLICT_MARK = /\.sync-conflict-\d{8}-\d{6}-\w+| \([^(]*conflicted copy.*\)/;

/** The entries of a bus that belong to one machine. */
const UNSYNCED_ENTRIES = ["index", "work", "tmp", "cursors", "id"];

const FULL_DISK_REMEDY = "remove events with ollie prune, or other files";

/**
 * Checks a directory.
 *
 * @param facts the directory's access rights, file system and resource usage
 * @returns the results, in the order in which an operator should look at them
 */
export async function checkDirectory(path: string, facts: SystemFacts): Promise<readonly Finding[]> {
  let found: boolean;
  try {
    found = isBusDirectory(path);
  } catch (error) {
    return [problem("bus", `cannot look into ${path}: ${errorReason(error, path)}`, "ask its owner for access")];
  }
  if (refusesColons(path)) return [errorToFinding("disk", NO_COLONS_REASON, "")];
  if (!found) {
    return [problem("bus", `there is no bus at ${path}`, "check the path, or publish an event to create one")];
  }
  const movedTo = readFence(path);
  if (movedTo !== undefined) return [problem("bus", `${path} has moved to ${movedTo}`, "use that address")];
  const permissions = await checkPermissions(path, facts.account);
  if (!hasEventsDirectory(path)) {
    const missing = note(
      "events",
      "events/ is missing, so the bus has no events; the next event creates it",
      "some backups drop empty directories; if the bus should have events, restore events/",
    );
    return [ok("bus", `${path} is a bus`), missing, permissions, checkIdentity(path), await checkWork(path, facts)]
      .filter((finding) => finding !== undefined);
  }
  const isReadable = hasRights("x", facts.rights["."]) && hasRights("rx", facts.rights.events);
  if (!isReadable && permissions.level === "problem") return [permissions];
  if (!isReadable) {
    return [problem("rights", `you may not read the events in ${path}`, "ask the owner of the directory for access")];
  }
  return [
    isUnusedBackup(path) ? ok("bus", UNUSED_BACKUP) : ok("bus", `${path} is a bus`),
    checkPublishRights(path, facts),
    permissions,
    checkIdentity(path),
    checkSymlinkSafety(path),
    checkSyncTool(path),
    await checkIndex(path),
    await checkWork(path, facts),
    await checkSize(path),
    await checkNames(path),
    await checkSidecars(path),
    await checkClock(path),
    hasRights("rx", facts.rights.tmp) ? await checkOrphanFiles(path) : undefined,
    checkFileSystem(path, facts),
    checkTemporaryDirectory(path),
    checkSpace(facts.space),
    checkUsage("inodes", "of the inodes are", facts.inodes, FULL_DISK_REMEDY),
    checkUsage(
      "watches",
      "of the inotify watches of this user are",
      facts.watches,
      "raise the limit: sysctl fs.inotify.max_user_watches=524288",
    ),
    checkUsage(
      "watchers",
      "of the inotify instances of this user are",
      facts.inotifyInstances,
      "raise the limit: sysctl fs.inotify.max_user_instances=1024",
    ),
  ].filter((finding) => finding !== undefined);
}

/** Whether a user has all of some rights. */
function hasRights(required: string, rights: string): boolean {
  return [...required].every((right) => rights.includes(right));
}

function mayPublish(path: string, { rights }: SystemFacts): boolean {
  // A publisher creates a missing tmp/.
  const hasTmp = ignoreNotFound(() => Deno.lstatSync(`${path}/tmp`)) !== undefined;
  return hasRights("w", rights.events) && (hasTmp ? hasRights("wx", rights.tmp) : hasRights("w", rights["."]));
}

function checkPublishRights(path: string, facts: SystemFacts): Finding {
  if (mayPublish(path, facts)) return ok("rights", "you may read and publish events");
  return note(
    "rights",
    "you may read events, but not publish any",
    "to publish, ask the owner of the directory for access",
  );
}

function checkIdentity(path: string): Finding | undefined {
  try {
    if (hasIdentity(path)) readOrCreateIdentity(path);
  } catch (error) {
    const reason = errorReason(error instanceof Error ? error.cause : error, path);
    return problem("id", `cannot read ${path}/id: ${reason}`, "restore it, or remove it to get a new identity");
  }
}

/**
 * Checks whether other users could replace a directory of the bus by a link. Publishers would then write their files
 * elsewhere.
 */
function checkSymlinkSafety(path: string): Finding {
  if (isTrustedPath(path)) return ok("links", "OLLIE_TRUSTED_PATHS lists the bus, so this check is skipped");
  const mode = Deno.statSync(path).mode ?? 0;
  if ((mode & OTHERS_WRITE) !== 0 && (mode & STICKY_BIT) === 0) {
    return problem(
      "links",
      "every user may replace events/ and tmp/ by links",
      "in the bus's directory, run chmod o-w . && chmod 1777 events tmp",
    );
  }
  for (const part of SHARED_PARTS) {
    try {
      const found = ignoreNotFound(() => checkSubdirectory(path, part));
      const mode = found?.mode ?? 0;
      // All workers must be able to replace the files of the groups.
      if (part !== "work" && (mode & OTHERS_WRITE) !== 0 && (mode & STICKY_BIT) === 0) {
        return problem(
          "links",
          `every user may replace the files in ${part}/`,
          `in the bus's directory, run chmod +t ${part}`,
        );
      }
    } catch (error) {
      return problem("links", errorReason(error, path), "replace it by a directory");
    }
  }
  const users = (mode & GROUP_WRITE) === 0 ? "no other user" : "no user outside the group";
  return ok("links", `${users} can replace a directory of the bus by a link`);
}

async function checkIndex(path: string): Promise<Finding> {
  using bar = new ProgressBar();
  const result = await repairIndex(path, { onProgress: bar.show.bind(bar) });
  switch (result.state) {
    case "sound":
      return ok("index", `it is sound, and has all ${result.events} events`);
    case "rebuilt":
      return note(
        "index",
        `it was damaged, and has been built anew with ${result.events} events`,
        "expect each subscriber with a cursor to receive the stored events once more",
      );
    case "private":
      return note(
        "index",
        "you cannot use the shared index, so each of your readers lists all events first",
        "on a local disk, run ollie as a user who may write to the directory",
      );
    case "unusable":
      return problem("index", result.reason, result.remedy);
  }
}

/** Checks the database of the groups, keys and schedules. A hub needs it for each event of its own clients. */
async function checkWork(path: string, facts: SystemFacts): Promise<Finding | undefined> {
  await using shared = new SharedDatabase(new PinnedPath(path));
  if (shared.isOnNetwork) return undefined;
  try {
    const database = await shared.open();
    if (database === undefined) return undefined;
    if (!database.sql.passesIntegrityCheck()) throw new CorruptDatabaseError("its integrity check fails");
    await database.checkHealth();
    await database.changeLedger(() => {}, false);
    return ok("work", `its groups, keys and schedules are sound, in format ${FORMAT}`);
  } catch (error) {
    if (
      error instanceof UnusableDatabaseError || isCorrupt(error) || (mayPublish(path, facts) && !isWriteRefused(error))
    ) {
      return errorToFinding("work", shared.describeError(error), "check the files in work/");
    }
    return note("work", "you cannot use groups, keys and schedules", "to check them, run this as the owner of the bus");
  }
}

async function checkSize(path: string): Promise<Finding | undefined> {
  let count = 0;
  for await (const _ of Deno.readDir(`${path}/events`)) count++;
  if (count < LARGE_DIRECTORY_FILES) return undefined;
  return note(
    "size",
    `with no subscriber or server to update the index, a reader must list all ${count} files after each new event`,
    LARGE_DIRECTORY_REMEDY,
  );
}

/** Looks for files in `events/` that readers skip because of their names. */
async function checkNames(path: string): Promise<Finding | undefined> {
  let count = 0;
  let example = "";
  for await (const { name, isDirectory } of Deno.readDir(`${path}/events`)) {
    // Hidden files are those of other tools, such as `.gitkeep` and the temporary files of rsync.
    if (isDirectory || name.startsWith(".") || isEventName(name)) continue;
    if (count++ === 0) example = name;
  }
  if (count === 0) return undefined;
  return problem(
    "names",
    `files in events/ do not have an event's name, so no subscriber receives them: ${count}, ` +
      `such as ${JSON.stringify(example)}`,
    "if a copy through Windows, exFAT or SMB has replaced their colons, restore those, also in headers/ and via/; " +
      "move other files out of events/",
  );
}

/** Looks for events whose headers are missing or damaged. The check of the index has waited for those of a copy. */
async function checkSidecars(path: string): Promise<Finding | undefined> {
  let count = 0;
  let example = "";
  for await (const { name, isFile } of Deno.readDir(`${path}/events`)) {
    if (!isFile || !isEventName(name) || readSidecars(path, name).fault === undefined) continue;
    // Prune may have removed the event meanwhile.
    if (statEvent(path, name) !== undefined && count++ === 0) example = name;
  }
  if (count === 0) return undefined;
  return problem(
    "headers",
    `events lack a readable file in headers/ or via/: ${count}, such as ${example}`,
    `for each, ${INCOMPLETE_EVENT_REMEDY}`,
  );
}

/**
 * Looks for publishers with a wrong clock. If it is ahead, an event has a date in the future. If it is behind, the
 * newest event has a date long before its file was written.
 */
async function checkClock(path: string): Promise<Finding> {
  const now = Date.now();
  let futureEvents = 0;
  let maxSkewMs = 0;
  let newest = { name: "", at: -Infinity };
  for await (const { name } of Deno.readDir(`${path}/events`)) {
    const at = parseEpochMs(parseNameTime(name));
    if (at - now > CLOCK_TOLERANCE_MS) {
      futureEvents++;
      maxSkewMs = Math.max(maxSkewMs, at - now);
    } else if (at > newest.at && !mayBeCopiedByLink(name)) {
      newest = { name, at };
    }
  }
  if (futureEvents > 0) {
    return problem(
      "clock",
      `events are dated in the future: ${futureEvents}, by up to ${formatDuration(maxSkewMs)}`,
      "set the clocks of all publishers by NTP; also check this machine's clock, which may be behind",
    );
  }
  const writtenAt = ignoreNotFound(() => Deno.lstatSync(`${path}/events/${newest.name}`))?.mtime?.getTime() ?? 0;
  const isBehind = newest.name !== "" && writtenAt - newest.at > CLOCK_TOLERANCE_MS;
  if (!isBehind) return ok("clock", "the dates of the events agree with this clock");
  return note(
    "clock",
    `the newest event was written ${formatDuration(writtenAt - newest.at)} after its date`,
    "unless the event was copied, the clock of its publisher is behind: set that clock by NTP",
  );
}

async function checkOrphanFiles(path: string): Promise<Finding> {
  let count = 0;
  for await (const { name } of Deno.readDir(`${path}/tmp`)) {
    const modifiedAt = ignoreNotFound(() => Deno.lstatSync(`${path}/tmp/${name}`))?.mtime?.getTime() ?? Infinity;
    if (Date.now() - modifiedAt > ORPHAN_AGE_MS) count++;
  }
  if (count === 0) return ok("leftovers", "no killed publisher has left a file in tmp/");
  return note(
    "leftovers",
    `killed publishers have left files in tmp/: ${count}`,
    "in the bus's directory, run ollie tick && find tmp -mmin +60 -type f -delete; ollie prune removes them, too",
  );
}

function checkFileSystem(path: string, { fileSystem }: SystemFacts): Finding | undefined {
  if (fileSystem === undefined) return undefined;
  const marker = `${path}/${LOCAL_MARKER}`;
  if (NETWORK_FILE_SYSTEMS.test(fileSystem)) {
    if (ignoreNotFound(() => Deno.lstatSync(marker))) return ok("disk", `${marker} declares ${fileSystem} local`);
    return note(
      "disk",
      `on ${fileSystem}, events arrive up to a second late, ` +
        `and machines cannot share idempotency keys, schedules or work groups`,
      `run ollie hub where the disk is; if only this machine uses the files, create ${marker}`,
    );
  }
  if (/^(?:overlay|aufs)/.test(fileSystem)) {
    return note(
      "disk",
      `${fileSystem} is the disk of a container: removing the container deletes the events, ` +
        "and events published outside it may arrive late",
      "mount a volume there",
    );
  }
  return ok("disk", `${fileSystem} reports new events at once`);
}

export function checkTemporaryDirectory(path: string): Finding | undefined {
  const realPath = `${resolvePath(path)}/`;
  const temporary = TEMPORARY_DIRECTORIES.find((directory) => realPath.startsWith(`${resolvePath(directory)}/`));
  if (temporary === undefined) return undefined;
  return note(
    "place",
    `the system removes files in ${temporary} without notice, so events, schedules and work groups can vanish`,
    "to keep them, move the bus to a directory such as ~/bus or /var/lib/ollie/NAME",
  );
}

function checkSyncTool(path: string): Finding | undefined {
  const name = getLastName(resolvePath(path));
  // Without the name of the bus, the patterns would also match the user's other folders.
  const patterns = UNSYNCED_ENTRIES.map((entry) => `${name}/${entry}`).join(", ");
  return checkSyncConflicts(`${path}/work/${DATABASE_FILE}`, patterns) ??
    checkSyncConflicts(`${path}/index/${SHARED_INDEX_FILE}`, patterns);
}

/** Looks for a conflict copy of a database. A synced folder proves nothing, since the tool may ignore the file. */
export function checkSyncConflicts(database: string, patterns: string): Finding | undefined {
  const directory = getParentDirectory(database);
  const files = [database, `${database}-wal`, `${database}-shm`];
  const copy = tryOrUndefined(() => [...Deno.readDirSync(directory)])
    ?.find(({ name }) => CONFLICT_MARK.test(name) && files.includes(directory + name.replace(CONFLICT_MARK, "")));
  return copy && problem(
    "sync",
    `a sync tool such as Syncthing or Dropbox copies this bus's database, and has left ${directory}${copy.name}`,
    `stop the bus's programs, and make the tool ignore ${patterns} on each machine; ` +
      "then move the conflict copies elsewhere, but keep them, since they may have data that the bus has lost",
  );
}

/** Reports the free space, as a problem if the disk is almost full. */
export function checkSpace(space: DiskSpace | undefined): Finding | undefined {
  if (space === undefined) return undefined;
  const usage = { used: space.totalBytes - space.freeBytes, total: space.totalBytes };
  const finding = checkUsage("space", "of the disk is", usage, FULL_DISK_REMEDY);
  return finding && { ...finding, found: `${finding.found}, and ${formatSize(space.freeBytes)} are free` };
}

function checkUsage(check: string, resource: string, usage: Usage | undefined, remedy: string): Finding | undefined {
  if (usage === undefined) return undefined;
  const found = `${Math.round(100 * usage.used / usage.total)} % ${resource} in use`;
  return usage.used < USAGE_THRESHOLD * usage.total ? ok(check, found) : problem(check, found, remedy);
}

// The permissions of the files. Ollie creates each file so that the users of its directory can use it, but another
// program, a restore or a later `chmod` of the directory may not.

const READ = 4;
const WRITE = 2;
const EXECUTE = 1;

/** The files of a bus that a subscriber needs, and those that only its writers need. */
const READER_PATHS = ["events", "headers", "via", "id", "pruned", "clock-steps"];
const WRITER_PATHS = ["tmp", "cursors", "index", "work"];

/** The files that are changed in place: those of the databases. */
const CHANGED_IN_PLACE = /^(?:index|work)\//;

/** The directories whose files only their creator needs. */
const TEMPORARY_DIRECTORY = /(?:^|\/)(?:tmp|barriers)$/;

/** A user of the bus. */
interface User extends Account {
  /** The user's name in messages. */
  readonly name: string;
  readonly mayWrite: boolean;
}

/** Checks the files for this user, for the owner of the bus, and for a group that may write to it. */
async function checkPermissions(bus: string, account: Account | undefined): Promise<Finding> {
  const busInfo = ignorePrivateGroup(Deno.statSync(bus));
  const users = listUsers(busInfo, account);
  let firstViolation: { readonly path: string; readonly info: FileInfo; readonly user: User } | undefined;
  let count = 0;
  for await (const { path, info } of walk(bus, [...READER_PATHS, ...WRITER_PATHS])) {
    const user = users.find((user) => !grantsRights(user, info, getRequiredRights(user, path, info)));
    if (user === undefined) continue;
    firstViolation ??= { path, info, user };
    count++;
  }
  if (firstViolation === undefined) return ok("files", "the users of the bus can use all its files");
  const { path, info, user } = firstViolation;
  const verb = grantsRights(user, info, info.isDirectory ? READ | EXECUTE : READ) ? "write to" : "read";
  const attributes = `owner ${info.uid}, group ${info.gid}, mode ${((info.mode ?? 0) & 0o7777).toString(8)}`;
  const more = count === 1 ? "" : `, and ${count - 1} more ${inflect(count - 1, "file is", "files are")} wrong`;
  return problem(
    "files",
    `${user.name} cannot ${verb} ${bus}/${path} (${attributes})${more}`,
    suggestRemedy(bus, busInfo, user),
  );
}

function listUsers(bus: FileInfo, account: Account | undefined): User[] {
  const groups = bus.gid === null ? [] : [bus.gid];
  // A directory such as /tmp shares no bus with its group.
  const isShared = ((bus.mode ?? 0) >> 3 & WRITE) !== 0 && !isPublicDirectory(bus);
  const accounts = [
    ...account === undefined ? [] : [{ ...account, name: "you" }],
    { uid: bus.uid, groups, name: "the owner of the bus" },
    ...isShared ? [{ uid: null, groups, name: "the group of the bus" }] : [],
  ];
  // The mode does not limit root. Nor does it describe a user who enters by an access control list.
  return accounts.filter((user) => user.uid !== 0 && grantsRights(user, bus, EXECUTE))
    .map((user) => ({ ...user, mayWrite: grantsRights(user, bus, WRITE) }));
}

function getRequiredRights({ mayWrite }: User, path: string, { isDirectory }: FileInfo): number {
  if (!mayWrite && !READER_PATHS.includes(path.split("/", 1)[0])) return 0;
  if (isDirectory) return READ | EXECUTE | (mayWrite ? WRITE : 0);
  return READ | (CHANGED_IN_PLACE.test(path) ? WRITE : 0);
}

function grantsRights(user: Account, { uid, gid, mode }: FileInfo, rights: number): boolean {
  if (mode === null || gid === null) return true;
  const shift = user.uid === uid ? 6 : user.groups.includes(gid) ? 3 : 0;
  return (mode >> shift & rights) === rights;
}

/**
 * Yields the given paths of a bus recursively. Skips symlinks, temporary files and directories that this user cannot
 * list.
 */
async function* walk(
  bus: string,
  paths: Iterable<string> | AsyncIterable<string>,
): AsyncGenerator<{ readonly path: string; readonly info: FileInfo }> {
  try {
    for await (const path of paths) {
      const info = ignoreNotFound(() => Deno.lstatSync(`${bus}/${path}`));
      if (info === undefined || info.isSymlink) continue;
      yield { path, info };
      if (info.isDirectory && !TEMPORARY_DIRECTORY.test(path)) yield* walk(bus, listDirectory(bus, path));
    }
  } catch (error) {
    // Skip an unreadable or removed directory. The caller has already checked its mode.
    if (!(error instanceof Deno.errors.PermissionDenied || error instanceof Deno.errors.NotFound)) throw error;
  }
}

async function* listDirectory(bus: string, path: string): AsyncGenerator<string> {
  for await (const { name } of Deno.readDir(`${bus}/${path}`)) {
    if (!name.startsWith(TEMPORARY_FILE_PREFIX)) yield `${path}/${name}`;
  }
}

/** Returns commands that repair the parts of a bus, and leave other files there alone. */
function suggestRemedy(bus: string, { uid, gid, mode }: FileInfo, user: User): string {
  const isGroupWritable = ((mode ?? 0) >> 3 & WRITE) !== 0;
  if (isGroupWritable && user.uid === uid && gid !== null && !user.groups.includes(gid)) {
    return `add the owner of the bus to the group ${gid}`;
  }
  const needed = user.mayWrite ? [...READER_PATHS, ...WRITER_PATHS] : READER_PATHS;
  const parts = needed.filter((part) => ignoreNotFound(() => Deno.lstatSync(`${bus}/${part}`))).join(" ");
  // A writer may plant a link before the command runs. `chmod` follows it, so root must not run that.
  const chmod = !user.mayWrite
    ? `chmod -R a+rX ${parts}`
    : isGroupWritable
    ? `chmod -R ug+rwX ${parts} && find ${parts} -type d -exec chmod g+s {} +`
    : `chmod -R u+rwX ${parts}`;
  return `in the bus's directory, run as root: chown -hR ${uid}:${gid} ${parts}; then as its owner: ${chmod}`;
}
