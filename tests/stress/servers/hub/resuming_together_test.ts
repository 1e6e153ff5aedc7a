/** Clients that resume at the same time, as after a restart of their hub. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { compileFilters } from "../../../../lib/core/filter/filter.ts";
import { Hub } from "../../../../lib/servers/hub/mod.ts";
import type { Published } from "../../../../mod.ts";
import { ManualSocket } from "../../../servers/hub/manual_socket.ts";
import { until } from "../../../support/deadline.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/** The filters of the clients. */
const FILTERS = [["user.1.a"], ["user.2.>"], ["user.*.b"], [">"], ["user.3.a", "user.3.b", "other"]];

Deno.test("clients that resume together while events are published receive each event once, in order", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const hub = new Hub(bus);
  await hub.ready;
  const events: (Published & { readonly topic: string })[] = [];
  const publish = async () => {
    const topic = `user.${events.length % 7}.${events.length % 2 === 0 ? "a" : "b"}`;
    events.push({ ...await hub.publish(topic, ""), topic });
  };
  for (let i = 0; i < 500; i++) await publish();

  const clients = Array.from({ length: 300 }, (_, i) => {
    const socket = new ManualSocket();
    hub.addConnection(socket);
    return { socket, filters: FILTERS[i % FILTERS.length], after: i * 7 % 480 };
  });
  for (const { socket, filters, after } of clients) {
    hub.receive(socket, JSON.stringify({ type: "__subscribe", payload: { topic: filters, after: events[after].id } }));
    socket.release(socket.bufferedAmount);
    if (after % 2 === 0) await publish();
  }
  const reading = setInterval(() => clients.forEach(({ socket }) => socket.release(socket.bufferedAmount)));
  for (let i = 0; i < 100; i++) await publish();

  for (const { socket, filters, after } of clients) {
    const matches = compileFilters(filters);
    const expected = events.slice(after + 1).filter(({ topic }) => matches(topic)).map(({ id }) => id);
    const received = () => socket.frames.flatMap((frame): string[] => JSON.parse(frame).at ?? []);
    await until("all events", () => received().length >= expected.length);
    assert.deepEqual(received(), expected);
  }
  clearInterval(reading);
  await hub.close();
});
