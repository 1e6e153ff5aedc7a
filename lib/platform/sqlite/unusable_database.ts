/**
 * The errors for a database that is not damaged, but needs a migration or a recovery first. Both need it unused.
 *
 * @module
 */
import { computeBackoffMs, sleep } from "../async/timers.ts";
import type { ErrorCode } from "../errors/bus_error.ts";
import { describeLockHolders } from "../files/lock_holders.ts";

/** First and longest pause between two attempts, in milliseconds. */
const RETRY_RANGE_MS = [15, 350] as const;

/** Number of pauses. A short command such as `ollie pub` ends within them. */
const MAX_RETRIES = 10;

/** Options of an {@linkcode UnusableDatabaseError}. */
interface UnusableDatabaseOptions {
  /** The part of the reason that the clients of a server may read. */
  readonly publicReason?: string | undefined;
}

/** The error for sound files that this process cannot use. */
export class UnusableDatabaseError extends Error {
  override name = "UnusableDatabaseError";
  readonly code: ErrorCode;
  readonly reason: string;
  readonly remedy: string;
  readonly publicReason: string | undefined;

  constructor(code: ErrorCode, reason: string, remedy: string, { publicReason }: UnusableDatabaseOptions = {}) {
    super(`${reason}; ${remedy}`);
    this.code = code;
    this.reason = reason;
    this.remedy = remedy;
    this.publicReason = publicReason;
  }
}

/** The error for a change that another connection prevents. {@linkcode retryWhileInUse} names its process. */
export class DatabaseInUseError extends UnusableDatabaseError {
  readonly path: string;

  constructor(code: ErrorCode, reason: string, path: string, options?: UnusableDatabaseOptions) {
    super(code, reason, `stop that process, which root can find with lsof ${path}`, options);
    this.path = path;
  }
}

/**
 * Opens a database again while other processes prevent its migration or recovery, for about two seconds. Processes
 * that start together prevent each other's, so the pauses have jitter.
 *
 * @param open closes its connections if it fails
 */
export async function retryWhileInUse<Result>(open: () => Result | Promise<Result>): Promise<Result> {
  for (let retries = 0;; retries++) {
    try {
      return await open();
    } catch (error) {
      if (!(error instanceof DatabaseInUseError)) throw error;
      if (retries === MAX_RETRIES) throw addLockHolders(error);
    }
    await sleep(computeBackoffMs(retries, ...RETRY_RANGE_MS));
  }
}

function addLockHolders({ code, reason, remedy, path, publicReason }: DatabaseInUseError): UnusableDatabaseError {
  const holders = describeLockHolders([path]);
  if (holders.length > 0) remedy = ["stop these first:", ...holders].join("\n  ");
  return new UnusableDatabaseError(code, reason, remedy, { publicReason });
}
