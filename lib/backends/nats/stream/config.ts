/**
 * Changes the configuration of a stream. NATS replaces all of it and has no compare-and-swap, so of two changes at the
 * same time one would be lost. A consumer with a fixed name serves as a lock, from NATS 2.10 on.
 *
 * @module
 */
import { sleep } from "../../../platform/async/timers.ts";
import { ignoreIf, warn } from "../../../platform/runtime/errors.ts";
import { JetStreamApiError, type StreamConfig, type StreamInfo } from "../library.ts";
import { toUnusedSubject } from "../subject.ts";
import type { Stream } from "./stream.ts";

/** The name of the consumer that serves as the lock. */
const LOCK_NAME = "ollie-config-lock";
/** Time until the next attempt to take the lock, in milliseconds. */
const RETRY_DELAY_MS = 50;
const ATTEMPTS_BEFORE_WARNING = 40;
/** JetStream's error code for a consumer that exists with another configuration. */
const CONSUMER_EXISTS = 10_148;

/**
 * Updates the configuration of a stream, and returns the new one.
 *
 * @param change returns the fields to replace
 * @param signal ends the wait for the lock
 * @throws {Error} If a request fails, or the signal is aborted.
 */
export async function updateConfig(
  stream: Stream,
  change: (info: StreamInfo) => Partial<StreamConfig>,
  signal?: AbortSignal,
): Promise<StreamConfig> {
  const { name, manager, connection } = stream;
  for (let attempts = 1; !await tryLock(stream); attempts++) {
    if (attempts === ATTEMPTS_BEFORE_WARNING) {
      warn({
        message: `waiting for another process that changes the stream ${name}; if it was killed, its lock expires`,
      });
    }
    await sleep(RETRY_DELAY_MS, signal);
    signal?.throwIfAborted();
  }
  try {
    const fields = change(await stream.fetchInfo());
    return (await connection.request(() => manager.streams.update(name, fields))).config;
  } finally {
    // The server removes an unused consumer, so the lock also ends if this fails or the process is killed.
    await manager.consumers.delete(name, LOCK_NAME).catch(() => {});
  }
}

async function tryLock(stream: Stream): Promise<boolean> {
  const config = {
    ...stream.createConsumerConfig({ after: 0 }, [toUnusedSubject(stream.prefix)]),
    name: LOCK_NAME,
    // The same description lets a repeated request succeed, and no other.
    description: crypto.randomUUID(),
    // As many as the stream has. The only replica might be on a dead node, where it would neither answer nor expire.
    num_replicas: 0,
  };
  const lock = await stream.connection.request(() => stream.manager.consumers.add(stream.name, config))
    .catch(ignoreIf((error) => error instanceof JetStreamApiError && error.code === CONSUMER_EXISTS));
  return lock !== undefined;
}
