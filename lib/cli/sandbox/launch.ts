/**
 * Starts the worker of a server, with the permissions for its bus and its addresses.
 *
 * A worker may also have to confine itself with Landlock, before it opens its bus or listens. It has the permission
 * `ffi` only until then. WORKAROUND(Deno 2.9.10): It could inherit the confinement from a thread in between, but a
 * worker that another worker starts waits up to a second for a debugger.
 *
 * @module
 */
import type { BusAccess } from "../../core/bus/backend.ts";
import { formatUrlHostPort } from "../../platform/network/address.ts";
import { formatMissingPermission } from "../../platform/runtime/errors.ts";
import { hasPermission } from "../../platform/runtime/system.ts";
import { CommandError } from "../errors.ts";
import { locateModule } from "../modules.ts";
import type { LandlockRules } from "./landlock.ts";
import { prepareBus } from "./prepare_bus.ts";
import type { PreparationReport, PreparationRequest } from "./preparing_thread.ts";
import { listRuntimeFiles } from "./runtime_files.ts";
import type { StartMessage } from "./worker.ts";
import { hasExposedFile, listWrittenFiles } from "./written_files.ts";

/** The description of a worker. */
interface WorkerLaunch {
  readonly module: URL;
  readonly access: readonly BusAccess[];
  readonly message: StartMessage<unknown>;
}

/**
 * Prepares the bus, and starts its worker. The worker reports on the first port.
 *
 * @returns the worker; the exit status if the preparation has failed, and has reported why
 */
export async function launchWorker(
  { module, access, message }: WorkerLaunch,
  ports: MessagePort[],
): Promise<Worker | number> {
  const { commandName, logFormat, caller, served, served: { address } } = message;
  const bus = hasExposedFile(listWrittenFiles(address))
    ? await prepareInThread({ commandName, logFormat, caller, address })
    : await prepareBus(address, commandName);
  if (typeof bus === "number") return bus;
  const landlock = bus.rules ?? chooseExecutableRules(bus.access);
  const worker = createSandboxedWorker(new URL(locateModule(module)), [bus.access, ...access], landlock !== undefined);
  const start: StartMessage<unknown> = {
    ...message,
    served: { ...served, address: bus.address },
    caller: bus.rules ? { ...caller, isConfined: true } : caller,
    landlock,
  };
  worker.postMessage(start, ports);
  return worker;
}

function prepareInThread(request: PreparationRequest): Promise<PreparationReport> {
  const thread = new Worker(locateModule(new URL("./preparing_thread.ts", import.meta.url)), { type: "module" });
  const { port1: port, port2: remote } = new MessageChannel();
  thread.postMessage(request, [remote]);
  return new Promise<PreparationReport>((resolve, reject) => {
    port.onmessage = ({ data }) => resolve(data);
    thread.onerror = (event) => {
      event.preventDefault();
      reject(new CommandError(`internal error: ${event.message}`));
    };
  }).finally(() => {
    port.close();
    thread.terminate();
  });
}

/**
 * Returns the rules for a private bus. WORKAROUND(Deno 2.9.6): An executable checks no permission when it loads a
 * module, and `registerHooks` can name any file as a module. Deno 2.9.8 adds that check. This function can go once the
 * tests of the sandbox pass without it on a newer executable.
 */
function chooseExecutableRules({ files = [] }: BusAccess): LandlockRules | undefined {
  const isNeeded = Deno.build.standalone && Deno.build.os === "linux" && hasPermission("ffi");
  return isNeeded ? { writable: files, readable: listRuntimeFiles() } : undefined;
}

/** The resources that a worker may use. */
type WorkerAccess = Required<Omit<BusAccess, "isNative">>;

/**
 * Starts a worker that may use only the given resources.
 *
 * @throws {CommandError} If this program may not use one of the resources itself, if the name of a host is invalid, or
 * if the bus does not work in a worker.
 */
function createSandboxedWorker(module: URL, access: readonly BusAccess[], ffi: boolean): Worker {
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
    return startWorker(module, mergedAccess, ffi);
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

function startWorker(module: URL, { files, sockets, hosts, discoversHosts }: WorkerAccess, ffi: boolean): Worker {
  const paths = [...files, ...sockets];
  const sys = hasPermission("sys", "statfs") && files.length > 0 ? ["statfs"] : false;
  const otherPermissions = { import: listImportHosts(module), env: false, ffi, run: false, sys };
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
