/**
 * Runs a server in a sandboxed worker, which may use only its bus and the addresses where it listens. So a vulnerability in the
 * code that parses clients' messages does not give access to the rest of the disk or the network. Only a bus that
 * discovers its hosts leaves the network open. This module starts the worker, and `worker.ts` runs in it.
 *
 * @module
 */
import { openBus } from "../../backends/open.ts";
import { type BusOptions, findBackend, locateBus } from "../../backends/registry.ts";
import type { BusAccess } from "../../bus/backend.ts";
import { resolvePath } from "../../files/paths.ts";
import { createPath } from "../../files/writer.ts";
import { hostOfUrl } from "../../network/address.ts";
import { proxyVariables } from "../../network/proxy.ts";
import { withoutPermission } from "../../runtime/errors.ts";
import type { Timer } from "../../time/clock.ts";
import { CommandError } from "../errors.ts";
import type { GivenOptions } from "../options/args.ts";
import { readBusOptions } from "../options/backend.ts";
import { parseRetention } from "../options/limits.ts";
import { parseSync } from "../options/sync.ts";
import { logLine, reportFailure } from "../output/failure.ts";
import type { LogFormat } from "../output/log.ts";
import { INTERRUPTED } from "../signals.ts";
import type { Report, ServedBus } from "./worker.ts";

/**
 * Maximum time for the worker to stop, in milliseconds. It is longer than the time that the worker gives its
 * connections.
 */
const END_MS = 10_000;

/**
 * Reads the options for the bus of a server.
 *
 * @param address the bus's address
 * @param given options of its backend
 * @param values the options of a server for a directory or a database
 * @throws {UsageError} If they do not go together.
 * @throws {CommandError} If a file that one of the options names cannot be read.
 */
export async function readServedBus(
  address: string,
  given: GivenOptions,
  values: { readonly retention?: readonly string[]; readonly "no-sync"?: boolean } = {},
): Promise<ServedBus> {
  const options: BusOptions = await readBusOptions(address, given);
  return {
    address,
    options,
    retention: parseRetention(values.retention ?? [], address),
    sync: parseSync(values, locateBus(address)),
  };
}

/** Options of a sandboxed worker. */
export interface SandboxedWorker<Settings, Ready> {
  /** The program and subcommand, such as `ollie hub`, for standard error. */
  readonly who: string;
  /** The worker's module, which calls `serveSandboxed`. */
  readonly module: URL;
  /** The bus. */
  readonly served: ServedBus;
  /** The resources that the worker may use besides the bus, such as the addresses where it listens. */
  readonly access: readonly BusAccess[];
  /** Further settings of the worker. */
  readonly settings: Settings;
  /** The ports in its settings. */
  readonly transferred: readonly MessagePort[];
  /** The port over which it closes TLS connections. */
  readonly shutDown?: MessagePort;
  /** Resolves when the worker must stop. */
  readonly signal: Promise<Deno.Signal>;
  /** The format of its log. */
  readonly log?: LogFormat;
  /** Called when the worker reports that it is ready, unless it is ending by then. If this throws, the worker ends. */
  readonly onReady: (report: Ready) => void | Promise<void>;
}

/**
 * Runs a worker, until it ends or a signal ends it.
 *
 * @param options how it is started
 * @returns the exit status
 */
export async function runSandboxed<Settings, Ready>(options: SandboxedWorker<Settings, Ready>): Promise<number> {
  const { who, module, access, settings, transferred, shutDown, signal, log, onReady } = options;
  const served = { ...options.served, address: await prepareBus(options.served.address) };
  const worker = workerFor(module, await findBackend(served.address).access(served.address), ...access);
  let overdue: Timer | undefined;
  try {
    const ended = Promise.withResolvers<number>();
    worker.addEventListener("error", (event) => {
      event.preventDefault();
      logLine(who, `internal error: ${event.message}`, { level: "error" });
      ended.resolve(1);
    });
    const { port1: port, port2: remote } = new MessageChannel();
    let starting = true;
    port.onmessage = async ({ data }: MessageEvent<Report<Ready>>) => {
      if ("ended" in data) return ended.resolve(data.ended);
      // Accept only one report that the worker is ready, since an attacker may control the worker. Accept none while
      // it is stopping, since it may have closed its listener.
      if (!starting) return;
      starting = false;
      try {
        await onReady(data.ready);
      } catch (error) {
        ended.reject(error);
      }
    };
    worker.postMessage([who, served, settings, proxyVariables(), log, shutDown], [
      remote,
      ...shutDown ? [shutDown] : [],
      ...transferred,
    ]);
    const first = await Promise.race([signal, ended.promise]);
    if (typeof first === "number") return first;
    starting = false;
    port.postMessage("stop");
    overdue = setTimeout(() => {
      const error = new CommandError(`the server did not stop within ${END_MS / 1000} seconds and was killed`);
      ended.resolve(reportFailure(who, error));
    }, END_MS);
    const status = await ended.promise;
    return status === 0 && first === "SIGINT" ? INTERRUPTED : status;
  } finally {
    clearTimeout(overdue);
    worker.terminate();
  }
}

/** Creates the files of a bus, if it has some. Returns the address at which the worker opens the bus. */
async function prepareBus(address: string): Promise<string> {
  const { path, database } = locateBus(address);
  if (database !== undefined) {
    // The worker may not create files beside the database.
    await using bus = await openBus(address);
    await bus.identity();
    return `sqlite:${resolvePath(database)}`;
  }
  if (path === undefined) return address;
  try {
    // The worker may not read the parent, from which the directory inherits, and cannot sync it.
    createPath(path);
  } catch {
    // The worker meets the same failure, and reports it.
  }
  // Deno checks some calls against the path as it is written, and others against the path without links.
  return `dir:${resolvePath(path)}`;
}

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
function workerFor(module: URL, ...access: readonly BusAccess[]): Worker {
  if (access.some(({ isNative }) => isNative)) {
    throw new CommandError(
      "cannot use this bus here: its library does not run in a Web Worker; " +
        "copy the events to a directory with ollie link, and name that",
    );
  }
  const all: WorkerAccess = {
    files: access.flatMap(({ files = [] }) => files),
    sockets: access.flatMap(({ sockets = [] }) => sockets),
    hosts: access.flatMap(({ hosts = [] }) => hosts),
    discoversHosts: access.some(({ discoversHosts }) => discoversHosts),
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
function missingFor({ files, sockets, hosts }: WorkerAccess): string {
  const wanted: readonly (readonly ["read" | "write" | "net", string])[] = [
    ...[...files, ...sockets].flatMap((path) => [["read", path], ["write", path]] as const),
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

function startWorker(module: URL, { files, sockets, hosts, discoversHosts }: WorkerAccess): Worker {
  const paths = [...files, ...sockets];
  const mayStatfs = Deno.permissions.querySync({ name: "sys", kind: "statfs" }).state === "granted";
  const sys = mayStatfs && files.length > 0 ? ["statfs"] : false;
  const rest = { import: originOf(module), env: false, ffi: false, run: false, sys };
  // Deno cannot widen the permissions of a running worker, and a failover may lead to any host name and port.
  const net = discoversHosts ? "inherit" : [...hosts, ...sockets.map(unixScope)];
  return new Worker(module, { type: "module", deno: { permissions: { read: paths, write: paths, net, ...rest } } });
}

/** Formats a Unix socket for the `net` permission, which requires an absolute path. */
function unixScope(path: string): string {
  return `unix:${path.startsWith("/") ? path : `${Deno.cwd()}/${path}`}`;
}

/** The host that the program's modules come from, if that is over the network. The worker may load them. */
function originOf(module: URL): string[] {
  return module.protocol === "file:" ? [] : [hostOfUrl(module)];
}
