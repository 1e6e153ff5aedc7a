/**
 * Runs a server in the worker that `supervisor.ts` starts.
 *
 * @module
 */
import { ensureBusDirectory } from "../../backends/directory/presence.ts";
import { startRetention } from "../../backends/directory/prune/retention.ts";
import { openRawBus } from "../../backends/open_raw.ts";
import { type BusOptions, findBackend, locateBus } from "../../backends/registry.ts";
import { TableCatalog } from "../../backends/store/catalog.ts";
import type { Retention } from "../../backends/store/retention/retention.ts";
import type { PruneRule } from "../../backends/store/retention/rules.ts";
import type { RawBus } from "../../core/bus/bus.ts";
import { sleep } from "../../platform/async/timers.ts";
import { type Caller, caller } from "../../platform/files/trust.ts";
import { cacheProxyVariables, type ProxyVariables } from "../../platform/network/proxy.ts";
import { delegateSocketCalls } from "../../platform/network/socket_calls.ts";
import { declareLastingThread } from "../../platform/runtime/system.ts";
import { logLine, reportFailure } from "../output/failure.ts";
import { type LogFormat, setLogFormat } from "../output/log.ts";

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
}

/** The bus that a server serves. */
export interface ServedBus {
  /** The address of the bus. */
  readonly address: string;
  /** Options that are not in the address. */
  readonly options: BusOptions;
  /** The retention limits that the server enforces on the bus. */
  readonly retention: readonly PruneRule[];
  /** Whether acknowledgements wait for the disk, if the bus is a directory or a database. */
  readonly sync: boolean;
}

/** An open bus, and its retention if this process removes its events. */
interface OpenedBus {
  readonly bus: RawBus;
  readonly retention?: Retention;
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
   * Opens the bus. A directory or a database is made if it is missing, and kept within its limits for as long as the
   * bus is open.
   *
   * @throws {BusError} If the bus cannot be opened, or the directory cannot be made.
   */
  openBus(): Promise<OpenedBus>;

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
    Object.assign(caller, message.caller);
    if (socketCalls !== undefined) delegateSocketCalls(socketCalls);
    cacheProxyVariables(proxies);
    setLogFormat(logFormat);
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

async function openServedBus(
  { address, options, retention, sync }: ServedBus,
  resources: AsyncDisposableStack,
  log: (message: string) => void,
  onFailure: (error: Error) => void,
): Promise<OpenedBus> {
  const { path, database } = locateBus(address);
  if (path !== undefined) ensureBusDirectory(path);
  const addRetention = (bus: RawBus, start: () => Retention): OpenedBus => {
    if (retention.length > 0) return { bus, retention: resources.use(start()) };
    resources.use(startExpirySweep(bus, start));
    return { bus };
  };
  // The worker may read no modules. Deno loads those with literal specifiers in advance.
  if (findBackend(address).name === "nats") {
    const { NatsBus } = await import("../../backends/nats/mod.ts");
    const bus = resources.use(await NatsBus.open(address, options));
    if (retention.length > 0) await bus.setRetention({ rules: retention, log });
    return { bus };
  }
  if (findBackend(address).name === "redis") await import("../../backends/redis/mod.ts");
  if (database !== undefined) {
    const sqlite = await import("../../backends/sqlite/mod.ts");
    const bus = resources.use(new sqlite.SqliteBus(database, { sync }));
    await bus.serve(onFailure);
    return addRetention(bus, () => bus.startRetention({ rules: retention, log }));
  }
  if (path === undefined) return { bus: resources.use(await openRawBus(address, options)) };
  const { DirectoryBus } = await import("../../backends/directory/directory_bus.ts");
  const bus = resources.use(new DirectoryBus(path, { sync }));
  bus.serve();
  return addRetention(bus, () => startRetention(path, { rules: retention, log }));
}

/** Minimum time between two checks for expired events, in milliseconds. */
const EXPIRY_CHECK_INTERVAL_MS = 10_000;

/** Time between two checks for expired events, as a multiple of the time of one. A check may list a directory. */
const EXPIRY_CHECK_FACTOR = 200;

/** Starts a retention once an event has expired. Until then, the server removes nothing and opens nothing for it. */
function startExpirySweep({ catalog }: RawBus, startRetention: () => Retention): AsyncDisposable {
  const stop = new AbortController();
  let retention: Retention | undefined;
  const waitAndStart = async (catalog: TableCatalog) => {
    let elapsedMs = 0;
    while (retention === undefined) {
      await sleep(Math.max(EXPIRY_CHECK_INTERVAL_MS, elapsedMs * EXPIRY_CHECK_FACTOR), stop.signal);
      if (stop.signal.aborted) return;
      const startedAt = performance.now();
      // The server's health check reports a bus that cannot be read.
      const hasExpired = await catalog.hasExpiredEvents().catch(() => false);
      elapsedMs = performance.now() - startedAt;
      if (hasExpired && !stop.signal.aborted) retention = startRetention();
    }
  };
  if (catalog instanceof TableCatalog) waitAndStart(catalog);
  return {
    async [Symbol.asyncDispose]() {
      stop.abort();
      await retention?.close();
    },
  };
}
