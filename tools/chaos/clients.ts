/** The publishers and subscribers of a cluster. Each records its history, which is checked at the end. */
import type { Published } from "../../lib/core/bus/bus.ts";
import { sleep } from "../../lib/platform/async/timers.ts";
import type { Spoke } from "../../lib/spoke/mod.ts";
import { readEventStream } from "../soak/event_stream.ts";

/** Time between two publishes or attempts of a client, in milliseconds. */
const CLIENT_INTERVAL_MS = 200;

/** Number of events that a pipelining publisher sends at once. */
const BATCH_SIZE = 3;

/** An event. No two publishes have the same payload. */
export interface RecordedEvent {
  readonly id: string;
  readonly payload: string;
}

/** The observations of one client. Times are in milliseconds, on the clock of `performance.now()`. */
export class History {
  readonly name: string;
  /** A publisher's acknowledged events in the order of its calls, or a subscriber's events as they arrived. */
  readonly events: RecordedEvent[] = [];
  readonly positions: string[] = [];
  readonly gaps: string[] = [];
  /** Number of the client's publishes that have failed permanently. */
  rejected = 0;
  /** The times at which it has made progress. */
  readonly times: number[] = [];

  constructor(name: string) {
    this.name = name;
  }

  /** Records an acknowledgement or a delivery. */
  add(event: RecordedEvent): void {
    this.events.push(event);
    this.times.push(performance.now());
  }

  /** Whether an event has been recorded. */
  has(event: RecordedEvent): boolean {
    return this.events.findLast(({ id }) => id === event.id) !== undefined;
  }

  /** Returns the longest time without progress among those that ended in a period. */
  findLongestStall(start: number, end: number): number {
    let longest = 0;
    for (const [index, time] of this.times.entries()) {
      if (index > 0 && time > start && time <= end) longest = Math.max(longest, time - this.times[index - 1]);
    }
    return longest;
  }
}

/** Posts one event after another until the signal aborts. Retries each with its key, as the example does. */
export async function postEvents(history: History, url: string, token: string, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    const payload = `${history.name}-${history.events.length}`;
    const headers = { "authorization": `Bearer ${token}`, "idempotency-key": payload };
    try {
      const response = await fetch(url, { method: "POST", headers, body: payload, signal: AbortSignal.timeout(5000) });
      const text = await response.text();
      if (response.ok) history.add({ id: JSON.parse(text).id, payload });
    } catch {
      // The connection has closed, or the time is over.
    }
    await sleep(CLIENT_INTERVAL_MS);
  }
}

/** Publishes until the signal aborts, without waiting for acknowledgements. Does not retry a publish that rejects. */
export async function pipelineEvents(
  history: History,
  publish: (payload: string) => Promise<Published>,
  signal: AbortSignal,
): Promise<void> {
  let recorded = Promise.resolve();
  for (let count = 1; !signal.aborted; count++) {
    const payload = `${history.name}-${count}`;
    const acknowledgement = publish(payload).catch(() => undefined);
    recorded = recorded.then(async () => {
      const published = await acknowledgement;
      if (published === undefined) history.rejected++;
      else history.add({ id: published.id, payload });
    });
    if (count % BATCH_SIZE === 0) await sleep(CLIENT_INTERVAL_MS);
  }
  await recorded;
}

/** Receives all events by a `Spoke`, until it is closed. */
export async function followSpoke(history: History, spoke: Spoke): Promise<void> {
  spoke.addEventListener("__missed", ({ detail }) => history.gaps.push(detail.reason));
  for await (const { id, detail } of spoke.subscribe(">", { from: "start" })) history.add({ id, payload: `${detail}` });
}

/**
 * Receives all events as Server-Sent Events, for ever.
 *
 * @param hosts the hosts, at each of which it resumes in turn
 * @param options `maxConnectionMs` is the maximum duration of one connection
 */
export async function followEventStream(
  history: History,
  hosts: readonly string[],
  { token, maxConnectionMs }: { readonly token: string; readonly maxConnectionMs?: number },
): Promise<void> {
  for (let attempt = 0;; attempt++) {
    const headers = new Headers({ authorization: `Bearer ${token}` });
    const position = history.positions.at(-1);
    if (position !== undefined) headers.set("last-event-id", position);
    try {
      const response = await fetch(`http://${hosts[attempt % hosts.length]}/sub/>?replay=all`, {
        headers,
        signal: maxConnectionMs === undefined ? undefined : AbortSignal.timeout(maxConnectionMs),
      });
      for await (const blocks of readEventStream(response)) {
        for (const { id, event, data } of blocks) {
          if (id !== undefined) history.positions.push(id);
          if (data === undefined || event === "__position" || event === "__error") continue;
          const { at, payload, reason } = JSON.parse(data);
          if (event === "__gap") history.gaps.push(reason);
          else history.add({ id: at, payload });
        }
      }
    } catch {
      // The hub is not ready, the connection has closed, or the time is over.
    }
    await sleep(CLIENT_INTERVAL_MS);
  }
}
