/**
 * Changes the configuration of a stream. NATS replaces all of it and has no compare-and-swap, so of two changes at the
 * same time one would be lost. A consumer with a fixed name serves as a lock, from NATS 2.10 on.
 *
 * @module
 */
import { sleep } from "../../../platform/async/timers.ts";
import { JetStreamApiError, type StreamConfig, type StreamInfo } from "../library.ts";
import { toUnusedSubject } from "../subject.ts";
import type { Stream } from "./stream.ts";

const LOCK_NAME = "ollie-config-lock";
/** Time until the next attempt to take the lock, in milliseconds. */
const RETRY_DELAY_MS = 50;
/** JetStream's error code for a consumer that exists with another configuration. */
const CONSUMER_EXISTS = 10_148;

/**
 * Updates the configuration of a stream, and returns the new one.
 *
 * @param change returns the fields to replace
 * @throws {Error} If a request fails.
 */
export async function updateConfig(
  stream: Stream,
  change: (info: StreamInfo) => Partial<StreamConfig>,
): Promise<StreamConfig> {
  const { name, manager } = stream;
  while (!await tryLock(stream)) await sleep(RETRY_DELAY_MS);
  try {
    return (await manager.streams.update(name, change(await manager.streams.info(name)))).config;
  } finally {
    // The server removes an unused consumer, so the lock also ends if this fails or the process is killed.
    await manager.consumers.delete(name, LOCK_NAME).catch(() => {});
  }
}

async function tryLock(stream: Stream): Promise<boolean> {
  const config = stream.createConsumerConfig({ after: 0 }, [toUnusedSubject(stream.prefix)]);
  try {
    await stream.manager.consumers.add(stream.name, { ...config, name: LOCK_NAME, description: crypto.randomUUID() });
    return true;
  } catch (error) {
    if (error instanceof JetStreamApiError && error.code === CONSUMER_EXISTS) return false;
    throw error;
  }
}
