/**
 * The upkeep of a directory or a SQLite bus. While the bus has a subscriber, a server or retention, it publishes the
 * events that are due and removes the expired ones. A worker counts through its subscription. A bus on NATS has upkeep
 * only for its retention.
 *
 * Its timers do not keep the process alive, and it loads the code that removes events only when it needs that.
 *
 * @module
 */
import type { RawSubscribeOptions } from "../../core/bus/bus.ts";
import type { Position } from "../../core/bus/position/position.ts";
import type { PrunePolicy, Upkeep, UpkeepOptions } from "../../core/bus/upkeep.ts";
import { sleep } from "../../platform/async/timers.ts";
import { guardCallbacks, type Log } from "../../platform/runtime/callbacks.ts";
import { errorMessage, isWriteRefused } from "../../platform/runtime/errors.ts";
import { realTime } from "../../platform/time/clock.ts";
import type { ExpiryCheck } from "./retention/pruning.ts";
import type { RetentionLoop, RetentionTarget } from "./retention/retention.ts";
import type { Schedules } from "./schedules.ts";

/** Minimum time between two checks for expired events, and between two removals of them, in milliseconds. */
const EXPIRY_INTERVAL_MS = { check: 10_000, removal: 60_000 } as const;

/** Time between two checks for expired events, as a multiple of the time of one. A check may list a directory. */
const EXPIRY_CHECK_FACTOR = 200;

/** A store that needs upkeep. */
export interface UpkeepHost extends Pick<Upkeep, "openStore"> {
  /** The schedules, unless a server of the store publishes the events that are due. */
  readonly schedules?: Schedules;
  /** Whether the store has an expired event. It may return `false` if this process could not remove that. */
  hasExpiredEvents(): Promise<boolean>;
  /** Loads the code that removes events. The caller closes the result. */
  loadTarget(): Promise<RetentionTarget>;
}

/** The upkeep of one bus. */
export class StoreUpkeep implements Upkeep {
  readonly openStore: Upkeep["openStore"];
  readonly #host: UpkeepHost;
  readonly #log: Log;
  readonly #servers = new Set<{ readonly getPosition?: () => Position | undefined }>();
  readonly #subscribers = new Set<Pick<RawSubscribeOptions, "until">>();
  /** The limits; `undefined` without retention, and once the bus is closed. */
  #policy: PrunePolicy | undefined;
  #retention: RetentionLoop | undefined;
  #serving: AbortController | undefined;
  #sweeping: AbortController | undefined;
  /** When to check for expired events next, on the clock of `realTime.now()`. It outlasts short subscriptions. */
  #nextCheckAt = realTime.now() + EXPIRY_INTERVAL_MS.check;
  /** Resolves when retention has started, and all sweeps so far have ended. It does not reject. */
  #tasks: Promise<unknown> | undefined;

  /** Starts retention at once, if the options have it. */
  constructor(host: UpkeepHost, { retention, log }: UpkeepOptions) {
    this.openStore = host.openStore;
    this.#host = host;
    this.#log = guardCallbacks({ log }).log;
    this.#policy = retention;
    if (retention === undefined) return;
    this.#tasks = this.#startRetention().catch((error) => this.#log(errorMessage(error)));
  }

  get hasRetention(): boolean {
    return this.#policy !== undefined;
  }

  get isBehind(): boolean {
    return this.#retention?.isBehind ?? false;
  }

  /** A signal that aborts when the last server leaves; `undefined` while the bus has none. */
  get serving(): AbortSignal | undefined {
    return this.#serving?.signal;
  }

  findFullRule(topic: string): string | undefined {
    return this.#retention?.findFullRule(topic);
  }

  addServer(getPosition?: () => Position | undefined): Disposable {
    this.#serving ??= new AbortController();
    this.#tasks = Promise.all([this.#tasks, this.#host.schedules?.activateBackup()]).then(() => {});
    return this.#add(this.#servers, { getPosition });
  }

  /** @param until the subscription's end. Only one without an end makes the bus remove expired events */
  addSubscriber(until: RawSubscribeOptions["until"]): Disposable {
    return this.#add(this.#subscribers, { until });
  }

  async close(): Promise<void> {
    this.#policy = undefined;
    this.#servers.clear();
    this.#subscribers.clear();
    this.#update();
    await Promise.all([this.#tasks, this.#retention?.close(), this.#host.schedules?.stop()]);
    this.#retention = undefined;
  }

  #add<User>(users: Set<User>, user: User): Disposable {
    users.add(user);
    this.#update();
    return { [Symbol.dispose]: () => void (users.delete(user) && this.#update()) };
  }

  /** Runs the tasks that the bus needs now, and stops the others. */
  #update(): void {
    const isServed = this.#servers.size > 0;
    if (!isServed) {
      this.#serving?.abort();
      this.#serving = undefined;
    }

    const polls = isServed || this.hasRetention || this.#subscribers.values().some(({ until }) => until !== "now");
    if (polls || this.#subscribers.size > 0) this.#host.schedules?.start({ polls });
    else this.#host.schedules?.stop();

    // Retention removes the expired events itself.
    if (this.hasRetention || !(isServed || this.#subscribers.values().some(({ until }) => until === undefined))) {
      this.#sweeping?.abort();
      this.#sweeping = undefined;
    } else if (this.#sweeping === undefined) {
      this.#sweeping = new AbortController();
      this.#tasks = Promise.all([this.#tasks, this.#sweepExpired(this.#sweeping.signal)]).then(() => {});
    }
  }

  async #startRetention(): Promise<void> {
    const { RetentionLoop } = await import("./retention/retention.ts");
    const target = await this.#host.loadTarget();
    if (this.#policy !== undefined) await this.#host.schedules?.activateBackup();
    if (this.#policy === undefined) return await target.close();
    this.#retention = new RetentionLoop(target, {
      policy: this.#policy,
      log: this.#log,
      listReaders: () => [...this.#servers].flatMap(({ getPosition }) => getPosition?.() ?? []),
    });
    this.#update();
  }

  /** Removes the expired events now and then. Until there is one, it opens nothing for that. */
  async #sweepExpired(signal: AbortSignal): Promise<void> {
    let target: RetentionTarget | undefined;
    let expiryCheck: ExpiryCheck | undefined;
    let lastWarning: string | undefined;
    for (;;) {
      await sleep(Math.max(0, this.#nextCheckAt - realTime.now()), signal, { ref: false });
      if (signal.aborted) return await target?.close();
      const startedAt = realTime.now();
      // The subscriber or the server reports a bus that cannot be read.
      const hasExpired = await this.#host.hasExpiredEvents().catch(() => false);
      const checkMs = realTime.now() - startedAt;
      try {
        if (hasExpired && !signal.aborted) {
          target ??= await this.#host.loadTarget();
          ({ expiryCheck } = await target.prune([], { isQuick: true, signal, expiryCheck }));
        }
        lastWarning = undefined;
      } catch (error) {
        // Only an operator can act on a failure, and a process that may only read leaves the events to another one.
        const message = errorMessage(error);
        if (this.#servers.size > 0 && !isWriteRefused(error) && message !== lastWarning) this.#log(message);
        lastWarning = message;
      }
      // The next subscriber or server makes up for an interrupted sweep.
      if (signal.aborted) continue;
      const minPauseMs = EXPIRY_INTERVAL_MS[hasExpired ? "removal" : "check"];
      this.#nextCheckAt = startedAt + Math.max(minPauseMs, checkMs * EXPIRY_CHECK_FACTOR);
    }
  }
}
