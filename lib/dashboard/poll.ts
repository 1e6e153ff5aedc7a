/// <reference lib="dom" />
/**
 * Asks the hub for its groups, jobs, delayed events or clients periodically, while the page is connected and in view.
 *
 * @module
 */
import { useEffect, useMemo, useState } from "preact/hooks";
import { sleep } from "../platform/async/timers.ts";
import { errorMessage } from "../platform/runtime/errors.ts";
import { RETRY_DELAY_MS } from "./connection.ts";
import { isConnected, SEARCH_DEBOUNCE_MS } from "./state.ts";

/** Minimum time between two requests, as a multiple of the time that the hub took to count its jobs or clients. */
const MIN_POLL_INTERVAL_FACTOR = 20;
/** Maximum time between two requests, in milliseconds. The last one may have been slow because the hub had to wait. */
const MAX_POLL_INTERVAL_MS = 10_000;

/** The state of a repeated request. */
export interface PollResult<Value> {
  /** The last response for the present subject. */
  readonly value?: Value;
  /** The last response for any subject. */
  readonly lastValue?: Value;
  /** Why the last request has failed, if it has. */
  readonly error?: string;
}

/** Options of {@linkcode usePoll}. */
interface PollOptions {
  /** What the request asks for. A change discards the response and the error, and repeats the request at once. */
  readonly subject?: readonly unknown[];
  /** A change of one of these values repeats the request at once. */
  readonly refreshOn?: readonly unknown[];
}

/** Returns a text once the user has stopped typing it. A search is too much work for the hub to do at each key. */
export function useDebounced(text: string, delayMs = SEARCH_DEBOUNCE_MS): string {
  const [settled, setSettled] = useState(text);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(text), delayMs);
    return () => clearTimeout(timer);
  }, [text]);
  return settled;
}

/**
 * Repeats a request while the component is shown.
 *
 * @param request asks the hub. The signal is aborted when the response is no longer needed
 * @param getIntervalMs returns the minimum time until the next request, in milliseconds; `Infinity` for none
 */
export function usePoll<Value>(
  request: (signal: AbortSignal) => Promise<Value>,
  getIntervalMs: (value: Value) => number,
  { subject = [], refreshOn = [] }: PollOptions = {},
): PollResult<Value> {
  const key = useMemo(() => ({}), subject);
  const [response, setResponse] = useState<{ key: object; value: Value }>();
  const [failure, setFailure] = useState<{ key: object; error: string }>();
  const poll = async (signal: AbortSignal) => {
    const startedAt = performance.now();
    try {
      const value = await request(signal);
      if (signal.aborted) return 0;
      setResponse({ key, value });
      setFailure(undefined);
      const restMs = Math.min(MIN_POLL_INTERVAL_FACTOR * (performance.now() - startedAt), MAX_POLL_INTERVAL_MS);
      return Math.max(getIntervalMs(value), restMs);
    } catch (error) {
      if (!signal.aborted) setFailure({ key, error: errorMessage(error) });
      return Math.max(RETRY_DELAY_MS, performance.now() - startedAt);
    }
  };
  const repeat = async (signal: AbortSignal) => {
    while (!signal.aborted) {
      const delayMs = document.hidden ? RETRY_DELAY_MS : await poll(signal);
      if (delayMs === Infinity) return;
      await sleep(delayMs, signal);
    }
  };
  useEffect(() => {
    if (!isConnected.value) return setFailure(undefined);
    const controller = new AbortController();
    repeat(controller.signal);
    return () => controller.abort();
  }, [isConnected.value, key, ...refreshOn]);
  return {
    value: response?.key === key ? response.value : undefined,
    lastValue: response?.value,
    error: failure?.key === key ? failure.error : undefined,
  };
}
