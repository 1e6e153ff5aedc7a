/// <reference lib="dom" />
/**
 * Asks the hub for its groups, jobs, delayed events or clients periodically, while the page is connected and in view.
 *
 * @module
 */
import { useEffect, useState } from "preact/hooks";
import { errorMessage } from "../platform/runtime/errors.ts";
import { isConnected, SEARCH_DEBOUNCE_MS } from "./state.ts";

/** Minimum time between two requests, as a multiple of the time that the hub took to count its jobs or clients. */
const MIN_POLL_INTERVAL_FACTOR = 20;

/** Time until the next attempt after an error, or while the page is not in view, in milliseconds. */
const RETRY_DELAY_MS = 2000;

/** The last response, and the error of the last request. Both are absent at first. */
export interface PollResult<Value> {
  readonly value?: Value;
  readonly error?: string;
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
 * @param request asks the hub
 * @param getIntervalMs returns the minimum time until the next request, in milliseconds; `Infinity` for none
 * @param dependencies a change of one of them repeats the request at once
 */
export function usePoll<Value>(
  request: () => Promise<Value>,
  getIntervalMs: (value: Value) => number,
  dependencies: readonly unknown[] = [],
): PollResult<Value> {
  const [result, setResult] = useState<PollResult<Value>>({});
  useEffect(() => {
    let isActive = isConnected.value;
    const poll = async () => {
      if (!isActive) return;
      const startedAt = performance.now();
      let intervalMs = RETRY_DELAY_MS;
      try {
        if (!document.hidden) {
          const value = await request();
          if (isActive) setResult({ value });
          intervalMs = getIntervalMs(value);
        }
      } catch (error) {
        if (isActive) setResult(({ value }) => ({ value, error: errorMessage(error) }));
      }
      if (intervalMs < Infinity) {
        setTimeout(poll, Math.max(intervalMs, MIN_POLL_INTERVAL_FACTOR * (performance.now() - startedAt)));
      }
    };
    poll();
    return () => isActive = false;
  }, [isConnected.value, ...dependencies]);
  return result;
}
