/**
 * Runs the tests of Ollie's own backends on the array: order, replay, positions, cursors and gaps.
 *
 * The suite expects a backend that stores events to have `headers` and `deduplication`. It also changes and removes
 * events during a read from "latest". That read must return each topic that still has an event, and its position must
 * not pass a change that it leaves out.
 *
 * @module
 */
import { testBackend } from "@ollie/ollie/unstable/conformance";
import { ArrayBus, ArrayStore } from "./array_bus.ts";

function createStore() {
  const store = new ArrayStore();
  return {
    open: () => new ArrayBus(store),
    remove: (_ids: readonly string[], count: number) => Promise.resolve(store.prune(count)),
  };
}

// `start` runs once for each test. If your store needs a server, start it there, and add it to the AsyncDisposableStack
// that `start` receives. `skip` names the optional features that the backend lacks.
testBackend({ name: "array", start: () => Promise.resolve(createStore) }, { skip: ["retained", "delayed", "work"] });
