/**
 * Checks that the users of a directory can use each of its files. Ollie creates them so, but another program, a restore
 * or a later `chmod` of the directory may not.
 *
 * @module
 */
import { ignoreNotFound } from "../../../platform/files/paths.ts";
import { TEMPORARY_FILE_PREFIX } from "../../../platform/files/writer.ts";
import type { FileInfo } from "../../../platform/runtime/system.ts";
import { type Finding, ok, problem } from "./finding.ts";
import type { Account } from "./system_facts.ts";

const READ = 4;
const WRITE = 2;
const EXECUTE = 1;

/** The files of a bus that a subscriber needs, and those that only its writers need. */
const READER_PATHS = ["events", "headers", "via", "id", "pruned"];
const WRITER_PATHS = ["tmp", "cursors", "index", "work"];

/** The files that are changed in place: those of the databases. */
const CHANGED_IN_PLACE = /^(?:index|work)\//;

/** The directories whose files only their creator needs. */
const TEMPORARY_DIRECTORY = /(?:^|\/)(?:tmp|barriers)$/;

/** A user of the bus. */
interface User extends Account {
  /** Its name in a message. */
  readonly name: string;
  readonly mayWrite: boolean;
}

/**
 * Checks the files for this user, for the owner of the bus, and for a group that may write to it.
 *
 * @param bus the directory
 * @param account this user
 */
export async function checkPermissions(bus: string, account: Account | undefined): Promise<Finding> {
  const busInfo = Deno.statSync(bus);
  const users = listUsers(busInfo, account);
  let firstViolation: { readonly path: string; readonly info: FileInfo; readonly user: User } | undefined;
  let count = 0;
  for await (const { path, info } of walk(bus, [...READER_PATHS, ...WRITER_PATHS])) {
    const user = users.find((user) => !hasRights(user, info, getRequiredRights(user, path, info)));
    if (user === undefined) continue;
    firstViolation ??= { path, info, user };
    count++;
  }
  if (firstViolation === undefined) return ok("files", "the users of the bus can use all its files");
  const { path, info, user } = firstViolation;
  const verb = hasRights(user, info, info.isDirectory ? READ | EXECUTE : READ) ? "write to" : "read";
  const attributes = `owner ${info.uid}, group ${info.gid}, mode ${((info.mode ?? 0) & 0o7777).toString(8)}`;
  const more = count === 1 ? "" : `, and ${count - 1} more ${count === 2 ? "file is" : "files are"} wrong`;
  return problem(
    "files",
    `${user.name} cannot ${verb} ${bus}/${path} (${attributes})${more}`,
    suggestRemedy(bus, busInfo, user),
  );
}

function listUsers(bus: FileInfo, account: Account | undefined): User[] {
  const groups = bus.gid === null ? [] : [bus.gid];
  const accounts = [
    ...account === undefined ? [] : [{ ...account, name: "you" }],
    { uid: bus.uid, groups, name: "the owner of the bus" },
    ...((bus.mode ?? 0) >> 3 & WRITE) === 0 ? [] : [{ uid: null, groups, name: "the group of the bus" }],
  ];
  // The mode does not limit root. Nor does it describe a user who enters by an access control list.
  return accounts.filter((user) => user.uid !== 0 && hasRights(user, bus, EXECUTE))
    .map((user) => ({ ...user, mayWrite: hasRights(user, bus, WRITE) }));
}

function getRequiredRights({ mayWrite }: User, path: string, { isDirectory }: FileInfo): number {
  if (!mayWrite && !READER_PATHS.includes(path.split("/", 1)[0])) return 0;
  if (isDirectory) return READ | EXECUTE | (mayWrite ? WRITE : 0);
  return READ | (CHANGED_IN_PLACE.test(path) ? WRITE : 0);
}

function hasRights(user: Account, { uid, gid, mode }: FileInfo, rights: number): boolean {
  if (mode === null || gid === null) return true;
  const shift = user.uid === uid ? 6 : user.groups.includes(gid) ? 3 : 0;
  return (mode >> shift & rights) === rights;
}

/** Yields the given paths of a bus recursively. Skips symlinks, temporary files and what this user cannot list. */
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
