/**
 * Starts the worker of a server, with the permissions for its bus and its addresses.
 *
 * @module
 */
import { openRawBus } from "../../backends/open_raw.ts";
import { findBackend } from "../../backends/registry.ts";
import type { BusAccess } from "../../core/bus/backend.ts";
import { resolvePath } from "../../platform/files/paths.ts";
import { PinnedPath } from "../../platform/files/pinned_path.ts";
import { caller, createCheckedDirectories } from "../../platform/files/trust.ts";
import { formatUrlHostPort } from "../../platform/network/address.ts";
import type { Log } from "../../platform/runtime/callbacks.ts";
import { errorReason, formatMissingPermission } from "../../platform/runtime/errors.ts";
import { hasPermission } from "../../platform/runtime/system.ts";
import { UnusableDatabaseError } from "../../platform/sqlite/unusable_database.ts";
import { CommandError } from "../errors.ts";
import { logLine } from "../output/failure.ts";
import type { StartMessage } from "./worker.ts";
import { checkFiles, listWrittenFiles } from "./written_files.ts";

/** The description of a worker, in a form that can be sent to another thread. */
export interface WorkerLaunch {
  readonly module: string;
  readonly access: readonly BusAccess[];
  readonly message: StartMessage<unknown>;
}

/**
 * Prepares the bus, and starts its worker. The worker reports on the first port.
 *
 * @param confine confines this thread to the files of the bus once they exist, and returns whether it has
 */
export async function launchWorker(
  { module, access, message }: WorkerLaunch,
  ports: MessagePort[],
  confine?: (files: readonly string[]) => boolean,
): Promise<Worker> {
  const address = await prepareBus(message.served.address, (text) => logLine(message.commandName, text));
  const backend = findBackend(address);
  const busAccess = await backend.access(address);
  const isConfined = confine?.(busAccess.files ?? []);
  const pinnedDirectory = isConfined && backend.name === "directory" ? busAccess.files?.[0] : undefined;
  const worker = createSandboxedWorker(new URL(module), busAccess, ...access);
  worker.postMessage({ ...message, served: { ...message.served, address }, caller, pinnedDirectory }, ports);
  return worker;
}

/** Creates or migrates the files of a bus, if it has some. Returns the address at which the worker opens the bus. */
async function prepareBus(address: string, log: Log): Promise<string> {
  const backend = findBackend(address);
  if (backend.locate === undefined) return address;
  const { path } = await backend.locate(address);
  if (backend.name === "sqlite") {
    // The worker may not create files beside the database.
    await using bus = await openRawBus(address, { log });
    await bus.identity();
    return `sqlite:${resolvePath(path)}`;
  }
  try {
    // The worker may not read the parents. So it can neither check them, nor inherit from them, nor sync them.
    // Without this permission, the start of the worker fails, and names the flag.
    if (hasPermission("read", path)) createCheckedDirectories(path);
  } catch (cause) {
    throw new CommandError(`cannot make the bus ${path}: ${errorReason(cause, path)}`, { cause });
  }
  checkFiles(listWrittenFiles(address));
  await prepareWork(path, log);
  // WORKAROUND(Deno 2.9.6): Deno checks some calls against the path as it is written, and others against the path
  // without links.
  return `dir:${resolvePath(path)}`;
}

/**
 * Creates or migrates `work/`. The worker could not name a process that prevents the migration. And while `work/` is
 * missing, a newer version could create it in a format that this server cannot use.
 */
async function prepareWork(path: string, log: Log): Promise<void> {
  const { SharedDatabase } = await import("../../backends/directory/work/database.ts");
  await using database = new SharedDatabase(new PinnedPath(path), { log });
  try {
    await database.create();
  } catch (error) {
    // After another failure, the server still serves the events, and reports that it is not ready.
    if (error instanceof UnusableDatabaseError && error.code !== "unavailable") {
      throw database.toBusError(`open ${path}`, error);
    }
  }
}

/** The resources that a worker may use. */
type WorkerAccess = Required<Omit<BusAccess, "isNative">>;

/**
 * Starts a worker that may use only the given resources.
 *
 * @throws {CommandError} If this program may not use one of the resources itself, if the name of a host is invalid, or
 * if the bus does not work in a worker.
 */
function createSandboxedWorker(module: URL, ...access: readonly BusAccess[]): Worker {
  if (access.some(({ isNative }) => isNative)) {
    throw new CommandError(
      "cannot use this bus here: its native library does not run in this command's sandbox, a Web Worker; " +
        "copy the events to a directory with ollie link, and use that directory",
    );
  }
  const mergedAccess: WorkerAccess = {
    files: access.flatMap(({ files = [] }) => files),
    sockets: access.flatMap(({ sockets = [] }) => sockets),
    hosts: access.flatMap(({ hosts = [] }) => hosts),
    discoversHosts: access.some(({ discoversHosts }) => discoversHosts),
  };
  try {
    return startWorker(module, mergedAccess);
  } catch (error) {
    const reason = error instanceof Deno.errors.NotCapable
      ? describeMissingPermission(mergedAccess)
      : error instanceof URIError
      ? error.message
      : undefined;
    if (reason === undefined) throw error;
    throw new CommandError(`cannot start the server: ${reason}`, { cause: error });
  }
}

/** Finds the missing permission, since Deno only reports that one is missing. */
function describeMissingPermission({ files, sockets, hosts }: WorkerAccess): string {
  const required: readonly (readonly ["read" | "write" | "net", string])[] = [
    ...[...files, ...sockets].flatMap((path) => [["read", path], ["write", path]] as const),
    ...hosts.map((host) => ["net", host] as const),
  ];
  const missing = required.find(([name, resource]) => {
    const { state, partial } = Deno.permissions.querySync(
      name === "net" ? { name, host: resource } : { name, path: resource },
    );
    // A path within a directory may be denied.
    return state !== "granted" || partial;
  });
  // Otherwise the network permission for the Unix socket is missing.
  const [name, resource] = missing ?? ["net", sockets.map(toUnixNetScope).at(0)];
  return formatMissingPermission(name, resource);
}

function startWorker(module: URL, { files, sockets, hosts, discoversHosts }: WorkerAccess): Worker {
  const paths = [...files, ...sockets];
  const sys = hasPermission("sys", "statfs") && files.length > 0 ? ["statfs"] : false;
  const otherPermissions = { import: listImportHosts(module), env: false, ffi: false, run: false, sys };
  // Deno cannot widen the permissions of a running worker, and a failover may lead to any host name and port.
  const net = discoversHosts ? "inherit" : [...hosts, ...sockets.map(toUnixNetScope)];
  return new Worker(module, {
    type: "module",
    deno: { permissions: { read: paths, write: paths, net, ...otherPermissions } },
  });
}

/** Formats a Unix socket for the `net` permission, which requires an absolute path. */
function toUnixNetScope(path: string): string {
  return `unix:${path.startsWith("/") ? path : `${Deno.cwd()}/${path}`}`;
}

/** The host that the program's modules come from, if that is over the network. The worker may load them. */
function listImportHosts(module: URL): string[] {
  return module.protocol === "file:" ? [] : [formatUrlHostPort(module)];
}
