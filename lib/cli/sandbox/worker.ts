/**
 * Runs a server in the worker that `supervisor.ts` starts.
 *
 * @module
 */
import { openRawBus } from "../../backends/open_raw.ts";
import { findBackend, type RawBusOptions } from "../../backends/registry.ts";
import type { RawBus } from "../../core/bus/bus.ts";
import type { PruneRule } from "../../core/bus/upkeep.ts";
import { lstatIfExists } from "../../platform/files/paths.ts";
import { isSameInode } from "../../platform/files/regular_file.ts";
import { type Caller, caller } from "../../platform/files/trust.ts";
import { cacheProxyVariables, type ProxyVariables } from "../../platform/network/proxy.ts";
import { delegateSocketCalls } from "../../platform/network/socket_calls.ts";
import { errorReason, tryOrUndefined } from "../../platform/runtime/errors.ts";
import { declareLastingThread } from "../../platform/runtime/system.ts";
import { CommandError } from "../errors.ts";
import { logLine, reportFailure } from "../output/failure.ts";
import { type LogFormat, setUpLog } from "../output/log.ts";
import { type LandlockRules, REFUSED_RULES, restrictAccess } from "./landlock.ts";

/** Time between two checks that the directory of a confined worker is in place, in milliseconds. */
const DIRECTORY_POLL_MS = 1000;

/** The reports of the worker: that it is ready, that it needs more time to stop, and in the end its exit status. */
export type SandboxReport<Ready> = { readonly ready: Ready } | "stopping" | { readonly ended: number };

/** The first message to the worker. */
export interface StartMessage<Settings> {
  readonly commandName: string;
  readonly served: ServedBus;
  readonly settings: Settings;
  readonly proxies: ProxyVariables;
  readonly logFormat?: LogFormat;
  readonly socketCalls?: MessagePort;
  readonly caller: Caller;
  /** The rules by which the worker confines itself. It must succeed if {@linkcode caller} counts as confined. */
  readonly landlock?: LandlockRules | undefined;
}

/** The bus that a server serves. */
export interface ServedBus {
  /** The address of the bus. */
  readonly address: string;
  /** Whether the operator has named no bus. */
  readonly isDefault?: boolean;
  /** Options that are not in the address. */
  readonly options: RawBusOptions;
  /** The retention limits that the server enforces on the bus. */
  readonly retention: readonly PruneRule[];
  /** Whether acknowledgements wait for the disk, if the bus is a directory or a SQLite bus. */
  readonly sync: boolean;
}

/** The process that has started the worker. */
export interface Supervisor<Ready> {
  /** The program and subcommand, for standard error. */
  readonly commandName: string;
  /** Resolves when the server must stop. */
  readonly stopped: Promise<void>;
  /** Resolves with the reason if the bus has failed, and only a new process can use it again. */
  readonly failed: Promise<Error>;

  /**
   * Opens the bus. A directory or a SQLite bus is made if it is missing, and kept within its limits for as long as the
   * bus is open.
   *
   * @throws {BusError} If the bus cannot be opened, or the directory cannot be made.
   */
  openBus(): Promise<RawBus>;

  /** Reports that the worker is ready for its clients. */
  ready(report: Ready): void;

  /** Restarts the time after which a stopped worker is killed. */
  extendShutdown(): void;
}

/**
 * Serves in a worker that `runSandboxed` has started.
 *
 * @param serve runs the server, and returns when everything has stopped. Its errors are reported like those of a
 * subcommand
 */
export function serveSandboxed<Settings, Ready = void>(
  serve: (settings: Settings, supervisor: Supervisor<Ready>) => Promise<void>,
): void {
  declareLastingThread();
  globalThis.addEventListener("message", async (event) => {
    if (!(event instanceof MessageEvent)) return;
    const [port] = event.ports;
    const message: StartMessage<Settings> = event.data;
    const { commandName, served, settings, proxies, logFormat, socketCalls } = message;
    // Until here, only Ollie's own modules have run, and they have read nothing from a client or the bus.
    const isConfined = confineWorker(message.landlock);
    Object.assign(caller, message.caller);
    if (socketCalls !== undefined) delegateSocketCalls(socketCalls);
    cacheProxyVariables(proxies);
    setUpLog(commandName, logFormat);
    const report = (report: SandboxReport<Ready>) => port.postMessage(report);
    const fail = (error: unknown) => report({ ended: reportFailure(commandName, error) });
    const onUncaught = (event: Event, error: unknown) => {
      event.preventDefault();
      fail(error);
    };
    globalThis.addEventListener("error", (event) => onUncaught(event, event.error));
    globalThis.addEventListener("unhandledrejection", (event) => onUncaught(event, event.reason));
    const stopped = Promise.withResolvers<void>();
    port.onmessage = () => stopped.resolve();
    const failed = Promise.withResolvers<Error>();
    const log = (message: string) => logLine(commandName, message, { level: "warning" });
    try {
      await using resources = new AsyncDisposableStack();
      if (caller.isConfined && !isConfined) throw new CommandError(REFUSED_RULES);
      const [, directory] = /^dir:(.*)/s.exec(served.address) ?? [];
      if (isConfined && directory !== undefined) watchPinnedDirectory(directory, failed.resolve);
      await serve(settings, {
        commandName,
        stopped: stopped.promise,
        failed: failed.promise,
        openBus: () => openServedBus(served, resources, log, failed.resolve),
        ready: (ready) => report({ ready }),
        extendShutdown: () => report("stopping"),
      });
    } catch (error) {
      return fail(error);
    }
    report({ ended: 0 });
  }, { once: true });
}

/** Applies the rules, and gives up the permission that this takes. Returns whether the worker is confined. */
function confineWorker(rules: LandlockRules | undefined): boolean {
  try {
    return rules !== undefined && restrictAccess(rules);
  } finally {
    Deno.permissions.revokeSync({ name: "ffi" });
  }
}

/**
 * Reports if the directory is no longer at its path. Landlock allows only the old inode, so a new one would be unusable.
 *
 * @throws {CommandError} If the directory cannot be read.
 */
function watchPinnedDirectory(path: string, onFailure: (error: Error) => void): void {
  // The supervisor ends this worker, and with it the descriptor and the timer.
  let directory: Deno.FsFile;
  try {
    directory = Deno.openSync(path);
  } catch (cause) {
    throw new CommandError(`cannot read ${path}: ${errorReason(cause)}; check its owner and its mode`, { cause });
  }
  const isLost = () => {
    const current = lstatIfExists(path);
    return current === undefined || !isSameInode(directory.statSync(), current);
  };
  setInterval(() => {
    if (!tryOrUndefined(isLost)) return;
    const reason = "it was removed, moved, replaced or mounted over";
    onFailure(new CommandError(`cannot use ${path}: ${reason}; start this command again`));
  }, DIRECTORY_POLL_MS);
}

async function openServedBus(
  { address, isDefault, options, retention, sync }: ServedBus,
  resources: AsyncDisposableStack,
  log: (message: string) => void,
  onFailure: (error: Error) => void,
): Promise<RawBus> {
  // The worker may read no modules. Deno loads those with literal specifiers in advance.
  if (isDefault) return resources.use(new (await import("../server/default_bus.ts")).DefaultBus());
  if (findBackend(address).name === "nats") await import("../../backends/nats/mod.ts");
  if (findBackend(address).name === "redis") await import("../../backends/redis/mod.ts");
  const policy = retention.length > 0 ? { rules: retention } : undefined;
  const bus = resources.use(await openRawBus(address, { ...options, sync, retention: policy, log }));
  await bus.upkeep?.openStore(onFailure);
  resources.use(bus.upkeep?.addServer());
  return bus;
}
