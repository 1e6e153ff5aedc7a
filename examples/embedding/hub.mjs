/** The bus and the `Hub` that the other programs share. */
import { openBus } from "@ollie/ollie";
import { Hub } from "@ollie/ollie/hub";

export const bus = await openBus("mem:");

// The hub's messages, and the errors of its callbacks, go to console.error unless you pass the option `log`.
export const hub = new Hub(bus, {
  // The hub closes a socket that falls more than maxQueueBytes behind (1 MiB). It cannot notice a slow thread.
  onBackpressure: ({ id }, bytes) => console.warn(`closed client ${id}: ${bytes} bytes behind`),
});
await hub.ready;

// A page of any site can open a WebSocket. Other programs send no origin.
export const isAllowed = (origin) => !origin || origin === "http://127.0.0.1:3000";
