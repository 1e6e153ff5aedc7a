/**
 * Accepts connections for as long as a server runs. `accept` fails if the process runs out of file descriptors
 * (`EMFILE`). If the server stopped then, any client could stop it by opening connections.
 *
 * @module
 */
import { sleep } from "../async/timers.ts";
import { errorReason, hasCode, isOutOfDescriptors } from "../runtime/errors.ts";
import { throttleLog } from "../runtime/throttle_log.ts";
import { realTime } from "../time/clock.ts";

/** The server that {@linkcode runAcceptLoop} accepts connections for. */
export interface Acceptor<Connection> {
  /** Waits for the next connection. Resolves with `undefined` when the listener has closed. */
  readonly accept: () => Promise<Connection | undefined>;
  /** Maximum number of connections, including those that have sent nothing. */
  readonly maxConnections: number;
  /** Returns the number of connections. */
  readonly connections: () => number;
  /** Returns the number of closed connections that still have a file descriptor. */
  readonly closing?: () => number;
  /**
   * Closes the connection that has kept the server waiting longest, such as for the rest of a request. Returns whether
   * there was such a connection.
   */
  readonly evict: () => boolean;
  /** Serves a connection. */
  readonly serve: (connection: Connection) => void;
  /** Closes a connection that exceeds {@linkcode maxConnections}. */
  readonly refuse: (connection: Connection) => void;
  /** Receives messages for the operator, as sentences. Each kind comes at most once a minute. */
  readonly log: (message: string) => void;
}

/** The reason for closing a connection to make room for another. */
export const EVICTION_REASON = "there are too many connections, and the server had waited longest for this client";

/** Formats the log message of a server that is full. */
export function formatConnectionRefusal(count: number): string {
  return `refused a connection: there are ${count} connections, the maximum; for more, raise --max-connections`;
}

/** Time until `accept` is retried after an error, in milliseconds. */
const ACCEPT_RETRY_DELAY_MS = 100;

/** Number of times that `accept` fails with `EINVAL` in a row before a delay. */
const INVALID_ACCEPTS_PER_DELAY = 256;

/** File descriptors that are kept free for other uses, such as the files of a bus, once the limit is known. */
export const RESERVED_DESCRIPTORS = 32;

/** Number of reserved descriptors that closed connections may take. */
export const MAX_CLOSING_CONNECTIONS: number = RESERVED_DESCRIPTORS / 2;

/** Number of connections that a listener may always have, if the system accepts them. */
const MIN_LIMIT = 16;

/** Time for closed connections to free their descriptors, in milliseconds. */
const CLOSING_POLL_INTERVAL_MS = 5;

/**
 * How long a limit is valid after an error has shown it, in milliseconds. It is short, since another listener of the
 * process may have taken the descriptors, and can free them at any time.
 */
const LIMIT_LIFETIME_MS = 1000;

/**
 * Accepts connections until the listener closes. If there are too many, a new one replaces the one that has kept the
 * server waiting longest. If the server waits for none, the new one is refused.
 *
 * WORKAROUND(Deno 2.9.6): Deno does not report to a sandboxed program how many files it may open: `/proc/self/limits`
 * requires all permissions. So the limit is found when `accept` fails. For a second after that, the server accepts
 * fewer connections.
 */
export async function runAcceptLoop<Connection>(acceptor: Acceptor<Connection>): Promise<void> {
  const { maxConnections, connections, closing = () => 0, evict, refuse } = acceptor;
  const log = throttleLog(acceptor.log);
  let limit = { max: maxConnections, at: -Infinity };
  const ensureCapacity = () => {
    if (realTime.now() - limit.at > LIMIT_LIFETIME_MS) limit = { max: maxConnections, at: -Infinity };
    return connections() < limit.max || evict();
  };
  for (let invalidCount = 0;;) {
    try {
      if (closing() >= MAX_CLOSING_CONNECTIONS && connections() + closing() > limit.max) {
        log("full", `there are ${limit.max} connections, the maximum: others wait until one closes`);
        await sleep(CLOSING_POLL_INTERVAL_MS);
        continue;
      }
      const connection = await acceptor.accept();
      if (connection === undefined) return;
      invalidCount = 0;
      if (ensureCapacity()) {
        acceptor.serve(connection);
      } else {
        refuse(connection);
        if (connections() >= maxConnections) log("full", formatConnectionRefusal(connections()));
      }
    } catch (error) {
      // Retry at once: with a delay, clients that reset their connections would keep out the others.
      if (hasCode(error, "ENOTCONN", "ECONNRESET", "ECONNABORTED")) continue;
      // macOS reports a reset connection with EINVAL. On Linux, that means a broken listener, which fails each retry.
      if (hasCode(error, "EINVAL") && ++invalidCount % INVALID_ACCEPTS_PER_DELAY !== 0) continue;
      if (isOutOfDescriptors(error)) {
        // A listener with only a few connections has not caused the shortage, so its clients keep their places.
        const max = Math.max(MIN_LIMIT, connections() + closing() - RESERVED_DESCRIPTORS);
        limit = { max: Math.min(max, maxConnections), at: realTime.now() };
        const reason = errorReason(error);
        log(
          "files",
          `cannot accept a connection: ${reason}; accepting at most ${limit.max} connections: raise the limit ` +
            "(ulimit -n, or LimitNOFILE= of a systemd unit), or lower --max-connections",
        );
        while (connections() > limit.max && evict());
      } else {
        log("other", `cannot accept a connection: ${errorReason(error)}`);
      }
      await sleep(ACCEPT_RETRY_DELAY_MS);
    }
  }
}

/**
 * Waits for the next connection of a listener.
 *
 * @param listener a listener of `Deno.listen` or `Deno.listenTls`
 * @returns the connection; `undefined` once the listener has closed
 */
export async function acceptConnection<Connection extends Deno.Conn>(
  listener: { accept(): Promise<Connection> },
): Promise<Connection | undefined> {
  try {
    return await listener.accept();
  } catch (error) {
    if (error instanceof Deno.errors.BadResource || error instanceof Deno.errors.Interrupted) return undefined;
    throw error;
  }
}
