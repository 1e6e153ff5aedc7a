/**
 * Starts a worker that may use only the bus and the addresses of a server.
 *
 * @module
 */
import type { BusAccess } from "../bus/backend.ts";
import { hostOfUrl } from "../system/host_and_port.ts";
import { withoutPermission } from "../system/missing_permission.ts";
import { CommandError } from "./errors.ts";

/** The resources that a worker may use. */
type WorkerAccess = Required<Omit<BusAccess, "isNative">>;

/**
 * Starts a worker.
 *
 * @param module its module
 * @param access the resources that it may use
 * @throws {CommandError} If this program may not use one of the resources itself, if the name of a host is invalid, or
 * if the bus does not work in a worker.
 */
export function workerFor(module: URL, ...access: readonly BusAccess[]): Worker {
  if (access.some(({ isNative }) => isNative)) {
    throw new CommandError(
      "cannot use this bus here: its library does not run in a Web Worker; " +
        "copy the events to a directory with ollie link, and name that",
    );
  }
  const all: WorkerAccess = {
    directories: access.flatMap(({ directories = [] }) => directories),
    sockets: access.flatMap(({ sockets = [] }) => sockets),
    hosts: access.flatMap(({ hosts = [] }) => hosts),
  };
  try {
    return startWorker(module, all);
  } catch (error) {
    const why = error instanceof Deno.errors.NotCapable
      ? missingFor(all)
      : error instanceof URIError
      ? error.message
      : undefined;
    if (why === undefined) throw error;
    throw new CommandError(`cannot start the server: ${why}`, { cause: error });
  }
}

/** Finds the missing permission, since Deno only reports that one is missing. */
function missingFor({ directories, sockets, hosts }: WorkerAccess): string {
  const wanted: readonly (readonly ["read" | "write" | "net", string])[] = [
    ...[...directories, ...sockets].flatMap((path) => [["read", path], ["write", path]] as const),
    ...hosts.map((host) => ["net", host] as const),
  ];
  const missing = wanted.find(([name, what]) => {
    const { state, partial } = Deno.permissions.querySync(
      name === "net" ? { name, host: what } : { name, path: what },
    );
    // A path within a directory may be denied.
    return state !== "granted" || partial;
  });
  // Otherwise the network permission for the Unix socket is missing.
  const [name, what] = missing ?? ["net", sockets.map(unixScope).at(0)];
  return withoutPermission(name, what);
}

function startWorker(module: URL, { directories, sockets, hosts }: WorkerAccess): Worker {
  const paths = [...directories, ...sockets];
  const rest = { import: originOf(module), env: false, ffi: false, run: false, sys: false };
  const net = [...hosts, ...sockets.map(unixScope)];
  return new Worker(module, { type: "module", deno: { permissions: { read: paths, write: paths, net, ...rest } } });
}

/** Names a socket as a part of the network, where Deno takes no relative path. */
function unixScope(path: string): string {
  return `unix:${path.startsWith("/") ? path : `${Deno.cwd()}/${path}`}`;
}

/** The host that the program's modules come from, if that is over the network. The worker may load them. */
function originOf(module: URL): string[] {
  return module.protocol === "file:" ? [] : [hostOfUrl(module)];
}
