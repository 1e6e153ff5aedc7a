/**
 * Runs a server in a sandboxed worker, which may use only its bus and the addresses where it listens. So a
 * vulnerability in the code that parses clients' messages does not give access to the rest of the disk or the network.
 * Only a bus that discovers its hosts leaves the network open. This module supervises the worker, and `worker.ts` runs
 * in it.
 *
 * @module
 */
import { findBackend, type RawBusOptions } from "../../backends/registry.ts";
import type { BusAccess } from "../../core/bus/backend.ts";
import { quoteShellWord } from "../../platform/encoding/printable.ts";
import { caller } from "../../platform/files/trust.ts";
import { readProxyVariables } from "../../platform/network/proxy.ts";
import type { Timer } from "../../platform/time/clock.ts";
import { CommandError } from "../errors.ts";
import type { BackendFlags } from "../options/args.ts";
import { readBusOptions } from "../options/backend.ts";
import { parseRetention } from "../options/limits.ts";
import { parseSync } from "../options/sync.ts";
import { logLine, reportFailure } from "../output/failure.ts";
import type { LogFormat } from "../output/log.ts";
import { toServiceStatus } from "../signals.ts";
import { launchWorker } from "./launch.ts";
import type { SandboxReport, ServedBus } from "./worker.ts";

/**
 * Maximum time for the worker to stop, or to report that it still stores events, in milliseconds. It is longer than the
 * time that the worker gives its connections.
 */
const SHUTDOWN_TIMEOUT_MS = 10_000;

/** The options of a subcommand that apply to the bus that it serves. */
export type ServedBusFlags = { readonly retention?: readonly string[]; readonly "no-sync"?: boolean };

/**
 * Reads the options for the bus of a server.
 *
 * @param backendFlags options of its backend
 * @param values the options of a server for a directory or a SQLite bus
 * @throws {UsageError} If they do not go together.
 * @throws {CommandError} If a file that one of the options names cannot be read.
 */
export async function readServedBus(
  address: string,
  backendFlags: BackendFlags,
  values: ServedBusFlags = {},
): Promise<ServedBus> {
  const options: RawBusOptions = await readBusOptions(address, backendFlags);
  return {
    address,
    options,
    retention: parseRetention(values.retention ?? [], address),
    sync: parseSync(values, findBackend(address)),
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
 * @throws {CommandError} If Deno runs without the unstable features of a server.
 */
export async function runSandboxed<Settings, Ready>(options: SandboxOptions<Settings, Ready>): Promise<number> {
  const { commandName, module, served, access, settings, transferred, socketCalls, signal, log, onReady } = options;
  checkUnstableFlags();
  const { port1: port, port2: remote } = new MessageChannel();
  const message = { commandName, served, settings, proxies: readProxyVariables(), logFormat: log, socketCalls, caller };
  const ports = [remote, ...socketCalls ? [socketCalls] : [], ...transferred];
  // The preparation of the bus may wait for a lock.
  const worker = await Promise.race([launchWorker({ module, access, message }, ports), signal.then(toServiceStatus)]);
  if (typeof worker === "number") return worker;
  let killTimer: Timer | undefined;
  try {
    const ended = Promise.withResolvers<number>();
    worker.addEventListener("error", (event) => {
      event.preventDefault();
      logLine(commandName, `internal error: ${event.message}`, { level: "error" });
      ended.resolve(1);
    });
    const restartKillTimer = () => {
      clearTimeout(killTimer);
      killTimer = setTimeout(() => {
        const message = `the server did not stop within ${SHUTDOWN_TIMEOUT_MS / 1000} seconds and was killed`;
        ended.resolve(reportFailure(commandName, new CommandError(message)));
      }, SHUTDOWN_TIMEOUT_MS);
    };
    let isStarting = true;
    port.onmessage = async ({ data }: MessageEvent<SandboxReport<Ready>>) => {
      if (data === "stopping") {
        if (killTimer !== undefined) restartKillTimer();
        return;
      }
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
    const signalOrStatus = await Promise.race([signal, ended.promise]);
    if (typeof signalOrStatus === "number") return signalOrStatus;
    isStarting = false;
    port.postMessage("stop");
    restartKillTimer();
    return await ended.promise || toServiceStatus(signalOrStatus);
  } finally {
    clearTimeout(killTimer);
    worker.terminate();
  }
}

/**
 * `deno install` ignores the flags in `deno.json`. WORKAROUND(Deno 2.9.6): Without `--unstable-worker-options`, Deno
 * exits at the start of a worker. A program cannot detect that flag, so this checks the other one.
 */
function checkUnstableFlags(): void {
  if ("listenDatagram" in Deno) return;
  const flags = "--unstable-net --unstable-worker-options";
  throw new CommandError(
    `cannot start the sandbox: Deno needs ${flags}; add them to deno run, or install again: ` +
      `deno install --global --force --name ollie --allow-all ${flags} ${quoteShellWord(Deno.mainModule)}`,
  );
}
