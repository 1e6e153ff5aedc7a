/**
 * The conformance suite: the tests that Ollie's backends pass, for a backend of your own. `examples/backend/README.md`
 * shows how to run it.
 *
 * @module
 */
import { type Backend, defineStoringBackend, type StoringBackend } from "./backend.ts";
import { testDelayedEvents } from "./delayed.ts";
import { testEvents } from "./events.ts";
import { testGaps } from "./gaps.ts";
import { testLatest } from "./latest.ts";
import { testModel } from "./model/property.ts";
import { testPeriods } from "./periods.ts";
import { testRetained, testRetainedAfterRemoval } from "./retained.ts";
import { testGroupFilters, testOrderedWork, testWork } from "./work.ts";

export type { Backend, Store, StoringBackend } from "./backend.ts";

/** Options of {@linkcode testBackend}. */
export interface ConformanceOptions {
  /**
   * The optional features that the backend lacks.
   *
   * @default {[]}
   */
  readonly skip?: readonly ("retained" | "delayed" | "work" | "ordered-work")[] | undefined;
}

/**
 * Registers the suite with `Deno.test`, or with `node:test` in Node and Bun, which leave out the tests of 9P.
 * Call it at the top level of a test file. The tests listen on loopback ports, write temporary files, and read the
 * variables `OLLIE_MODEL_RUNS` and `OLLIE_MODEL_SEED`.
 *
 * @param subject a backend with `open` if it has only live events, and with `start` if it stores events
 *
 * @example
 * ```ts
 * import { MemoryBus } from "@ollie/ollie/unstable/backend";
 * import { testBackend } from "@ollie/ollie/unstable/conformance";
 *
 * function registerTests() {
 *   testBackend({ name: "memory", open: (stack) => Promise.resolve(stack.use(new MemoryBus())) });
 * }
 * ```
 */
export function testBackend(subject: Backend | Omit<StoringBackend, "open">, options: ConformanceOptions = {}): void {
  const { skip = [] } = options;
  if (!("start" in subject)) return testLiveFeatures(subject, options);
  const backend = defineStoringBackend(subject.name, (stack) => subject.start(stack));
  testLiveFeatures(backend, options);
  testPeriods(backend);
  testGaps(backend);
  testLatest(backend, { hasRetained: !skip.includes("retained") });
  if (!skip.includes("retained")) testRetainedAfterRemoval(backend, { hasDelayedEvents: !skip.includes("delayed") });
}

function testLiveFeatures(backend: Backend, { skip = [] }: ConformanceOptions): void {
  testEvents(backend);
  testModel(backend, { hasRetained: !skip.includes("retained") });
  if (!skip.includes("retained")) testRetained(backend);
  if (!skip.includes("delayed")) testDelayedEvents(backend);
  if (skip.includes("work")) return;
  testWork(backend);
  testGroupFilters(backend);
  if (!skip.includes("ordered-work")) testOrderedWork(backend);
}
