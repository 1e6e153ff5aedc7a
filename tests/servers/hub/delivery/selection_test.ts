/** A hub on a bus from which it reads only the events that its clients want. */
import assert from "node:assert/strict";
import { MemoryBus, type RawSubscribeOptions } from "../../../../lib/backends/mod.ts";
import { Hub } from "../../../../lib/servers/hub/mod.ts";
import { until } from "../../../support/deadline.ts";
import { ManualSocket } from "../manual_socket.ts";

/** A bus whose selection records the changes of its filters. */
class SelectiveBus extends MemoryBus {
  readonly changes: string[] = [];

  override get capabilities() {
    return { ...super.capabilities, select: true };
  }

  override select(options?: RawSubscribeOptions) {
    return Object.assign(this.subscribe(">", options), {
      add: (filter: string) => void this.changes.push(`+${filter}`),
      delete: (filter: string) => void this.changes.push(`-${filter}`),
    });
  }
}

Deno.test("a hub selects a filter of a client until the client cancels it", async () => {
  await using bus = new SelectiveBus();
  const hub = new Hub(bus);
  await using _closing = { [Symbol.asyncDispose]: () => hub.close() };
  await hub.ready;
  const socket = new ManualSocket();
  hub.addConnection(socket);
  hub.receive(socket, '{"type":"__subscribe","payload":{"topic":"n","replay":0}}');
  await until("the answer", () => socket.frames.length > 0);
  assert.deepEqual(bus.changes, ["+n"]);
  hub.receive(socket, '{"type":"__unsubscribe","payload":{"topic":["other","n"]}}');
  await until("the cancellation", () => bus.changes.length > 1);
  assert.deepEqual(bus.changes, ["+n", "-n"]);
});
