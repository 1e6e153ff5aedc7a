/**
 * Runs a server in a sandboxed worker, which may use only its bus and the addresses where it listens. So a
 * vulnerability in the code that parses clients' messages does not give access to the rest of the disk or the network.
 * Only a bus that discovers its hosts leaves the network open. This module starts the worker, and `worker.ts` runs in
 * it.
 *
 * @module
 */
import { openBus } from "../../backends/open.ts";
import { type BusOptions, findBackend, locateBus } from "../../backends/registry.ts";
import type { BusAccess } from "../../core/bus/backend.ts";
import { resolvePath } from "../../platform/files/paths.ts";
import { createDirectories } from "../../platform/files/writer.ts";
import { formatUrlHostPort } from "../../platform/network/address.ts";
import { readProxyVariables } from "../../platform/network/proxy.ts";
import { formatMissingPermission } from "../../platform/runtime/errors.ts";
import { findReadableModules } from "../../platform/sqlite/writer_thread.ts";
import type { Timer } from "../../platform/time/clock.ts";
import { CommandError } from "../errors.ts";
import type { BackendFlags } from "../options/args.ts";
import { readBusOptions } from "../options/backend.ts";
import { parseRetention } from "../options/limits.ts";
import { parseSync } from "../options/sync.ts";
import { logLine, reportFailure } from "../output/failure.ts";
import type { LogFormat } from "../output/log.ts";
import { EXIT_INTERRUPTED } from "../signals.ts";
import type { SandboxReport, ServedBus } from "./worker.ts";

/**
 * Maximum time for the worker to stop, in milliseconds. It is longer than the time that the worker gives its
 * connections.
 */
const SHUTDOWN_TIMEOUT_MS = 10_000;

/**
 * Reads the options for the bus of a server.
 *
 * @param backendFlags options of its backend
 * @param values the options of a server for a directory or a database
 * @throws {UsageError} If they do not go together.
 * @throws {CommandError} If a file that one of the options names cannot be read.
 */
export async function readServedBus(
  address: string,
  backendFlags: BackendFlags,
  values: { readonly retention?: readonly string[]; readonly "no-sync"?: boolean } = {},
): Promise<ServedBus> {
  const options: BusOptions = await readBusOptions(address, backendFlags);
  return {
    address,
    options,
    retention: parseRetention(values.retention ?? [], address),
    sync: parseSync(values, locateBus(address)),
  };
}

/** Options of a sandboxed worker. */
export interface SandboxOptions<Settings, Ready> {
  /** The program and subcommand, such as `ollie hub`, for standard error. */
  readonly commandName: string;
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
  /** The port over which it asks for system calls on its TLS sockets. */
  readonly socketCalls?: MessagePort;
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
 * @returns the exit status
 */
export async function runSandboxed<Settings, Ready>(options: SandboxOptions<Settings, Ready>): Promise<number> {
  const { commandName, module, access, settings, transferred, socketCalls, signal, log, onReady } = options;
  const served = { ...options.served, address: await prepareBus(options.served.address) };
  const worker = createSandboxedWorker(module, await findBackend(served.address).access(served.address), ...access);
  let killTimer: Timer | undefined;
  try {
    const ended = Promise.withResolvers<number>();
    worker.addEventListener("error", (event) => {
      event.preventDefault();
      logLine(commandName, `internal error: ${event.message}`, { level: "error" });
      ended.resolve(1);
    });
    const { port1: port, port2: remote } = new MessageChannel();
    let isStarting = true;
    port.onmessage = async ({ data }: MessageEvent<SandboxReport<Ready>>) => {
      if ("ended" in data) return ended.resolve(data.ended);
      // Accept only one report that the worker is ready, since an attacker may control the worker. Accept none while
      // it is stopping, since it may have closed its listener.
      if (!isStarting) return;
      isStarting = false;
      try {
        await onReady(data.ready);
      } catch (error) {
        ended.reject(error);
      }
    };
    worker.postMessage([commandName, served, settings, readProxyVariables(), log, socketCalls], [
      remote,
      ...socketCalls ? [socketCalls] : [],
      ...transferred,
    ]);
    const signalOrStatus = await Promise.race([signal, ended.promise]);
    if (typeof signalOrStatus === "number") return signalOrStatus;
    isStarting = false;
    port.postMessage("stop");
    killTimer = setTimeout(() => {
      const error = new CommandError(
        `the server did not stop within ${SHUTDOWN_TIMEOUT_MS / 1000} seconds and was killed`,
      );
      ended.resolve(reportFailure(commandName, error));
    }, SHUTDOWN_TIMEOUT_MS);
    const status = await ended.promise;
    return status === 0 && signalOrStatus === "SIGINT" ? EXIT_INTERRUPTED : status;
  } finally {
    clearTimeout(killTimer);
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
    createDirectories(path);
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
 * @param access the resources that it may use
 * @throws {CommandError} If this program may not use one of the resources itself, if the name of a host is invalid, or
 * if the bus does not work in a worker.
 */
function createSandboxedWorker(module: URL, ...access: readonly BusAccess[]): Worker {
  if (access.some(({ isNative }) => isNative)) {
    throw new CommandError(
      "cannot use this bus here: its library does not run in a Web Worker; " +
        "copy the events to a directory with ollie link, and name that",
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
  const mayStatfs = Deno.permissions.querySync({ name: "sys", kind: "statfs" }).state === "granted";
  const sys = mayStatfs && files.length > 0 ? ["statfs"] : false;
  const otherPermissions = { import: listImportHosts(module), env: false, ffi: false, run: false, sys };
  // Deno cannot widen the permissions of a running worker, and a failover may lead to any host name and port.
  const net = discoversHosts ? "inherit" : [...hosts, ...sockets.map(toUnixNetScope)];
  // The worker starts the writer thread, which loads its own modules.
  const modules = files.length > 0 ? findReadableModules() : undefined;
  const read = modules === undefined ? paths : [...paths, modules];
  return new Worker(module, {
    type: "module",
    deno: { permissions: { read, write: paths, net, ...otherPermissions } },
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
