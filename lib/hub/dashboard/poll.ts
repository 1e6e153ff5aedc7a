/// <reference lib="dom" />
/**
 * Asks the hub for its groups, jobs or clients periodically, while the page is connected and in view.
 *
 * @module
 */
import { useEffect, useState } from "preact/hooks";
import { messageOf } from "../../runtime/errors.ts";
import { isConnected } from "./state.ts";

/** Minimum time between two requests, as a multiple of the time that the hub took to count its jobs or clients. */
const REST = 20;

/** Time until the next attempt after an error, or while the page is not in view, in milliseconds. */
const RETRY_MS = 2000;

/** The last response, and the error of the last request. Both are absent at first. */
export interface Polled<Value> {
  readonly value?: Value;
  readonly error?: string;
}

/**
 * Repeats a request while the component is shown.
 *
 * @param ask asks the hub
 * @param restMs returns the minimum time until the next request, in milliseconds; `Infinity` for none
 * @param inputs a change of one of them repeats the request at once
 */
export function usePoll<Value>(
  ask: () => Promise<Value>,
  restMs: (value: Value) => number,
  inputs: readonly unknown[] = [],
): Polled<Value> {
  const [polled, setPolled] = useState<Polled<Value>>({});
  useEffect(() => {
    let isActive = isConnected.value;
    const poll = async () => {
      if (!isActive) return;
      const began = performance.now();
      let rest = RETRY_MS;
      try {
        if (!document.hidden) {
          const value = await ask();
          if (isActive) setPolled({ value });
          rest = restMs(value);
        }
      } catch (error) {
        if (isActive) setPolled(({ value }) => ({ value, error: messageOf(error) }));
      }
      if (rest < Infinity) setTimeout(poll, Math.max(rest, REST * (performance.now() - began)));
    };
    poll();
    return () => isActive = false;
  }, [isConnected.value, ...inputs]);
  return polled;
}
