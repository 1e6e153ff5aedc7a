/** The gaps that readers of a stream get, live and in a replay. */
import assert from "node:assert/strict";
import { parseNatsAddress } from "../../../../lib/backends/nats/address.ts";
import { createOffset, type Offset, parseEventId } from "../../../../lib/backends/nats/event_id.ts";
import { ServerConnection } from "../../../../lib/backends/nats/server_connection.ts";
import { StreamReplay } from "../../../../lib/backends/nats/stream/replay.ts";
import { Stream } from "../../../../lib/backends/nats/stream/stream.ts";
import { followStream } from "../../../../lib/backends/nats/stream/tail.ts";
import type { TailListener } from "../../../../lib/core/bus/subscription/tail.ts";
import { GapError } from "../../../../mod.ts";
import { until, within } from "../../../support/deadline.ts";
import { NatsServer } from "./nats_server.ts";

for (const filter of ["n", ">"]) {
  Deno.test(`a reader of ${filter} gets a gap for a removed event, even if others follow at once`, async () => {
    await using server = await NatsServer.start({ jetStream: true });
    const connection = await ServerConnection.open(parseNatsAddress(server.url()));
    const stream = await Stream.open(connection, "ollie", { name: "EVENTS", create: true });
    const { streams } = stream.manager;
    for (const topic of ["n", "other", "n", "n", "n", "other", "other", "other", "n"]) {
      await connection.nats.request(`ollie.${topic}`);
    }
    await streams.deleteMessage("EVENTS", 4);

    const info = stream.fetchState.bind(stream);
    let asked = 0;
    stream.fetchState = async () => {
      // The consumer begins before the first event, and the stream removes the first ones after it has sent them.
      if (++asked === 1) return { ...await info(), last: 0, head: createOffset(stream.id, 0) };
      await until("the last event", async () => {
        const [consumer] = await stream.manager.consumers.list("EVENTS").next();
        return consumer.delivered.stream_seq === 9;
      });
      await streams.purge("EVENTS", { seq: 5 });
      return await info();
    };
    const arrived: (number | string)[] = [];
    const stop = new AbortController();
    const listener: TailListener<Offset> = {
      start() {},
      reportInterruption() {},
      append({ entries }) {
        for (const { offset, content } of entries) {
          if (content instanceof GapError) arrived.push(`gap up to ${parseEventId(content.until.id).sequence}`);
          else if (content !== undefined) arrived.push(offset.sequence);
        }
        if (arrived.includes(9)) stop.abort();
      },
    };
    await within(followStream(stream, listener, stop.signal, [filter]), "the last event");
    // A reader could stop before it learns of the gap, if that came later.
    const gap = "gap up to 4";
    assert.deepEqual(arrived, filter === "n" ? [1, gap, 3, 5, 9] : [1, 2, 3, gap, 5, 6, 7, 8, 9]);
    await connection.close();
  });
}

Deno.test("a replay reports all events that the stream removes while the server sends others", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  const connection = await ServerConnection.open(parseNatsAddress(server.url()));
  const stream = await Stream.open(connection, "ollie", { name: "EVENTS", create: true });
  const { streams } = stream.manager;
  for (let number = 1; number <= 9; number++) await connection.nats.request("ollie.n");
  for (const sequence of [3, 6]) await streams.deleteMessage("EVENTS", sequence);
  const info = stream.fetchState.bind(stream);
  stream.fetchState = async () => {
    await streams.purge("EVENTS", { seq: 8 });
    return await info();
  };
  const replay = new StreamReplay(stream, stream.toFilterSubjects([">"]), { after: 0 });
  const { arrivals } = await replay.read();
  const [gap] = arrivals.filter((arrival) => arrival instanceof GapError);
  assert.deepEqual([gap.after, gap.until.id].map((id) => parseEventId(id ?? "").sequence), [2, 6]);
  assert.equal(arrivals.length, 8);
  // A reader could stop before it learns of the gap, if that came later.
  assert.equal(arrivals.indexOf(gap), 2);
  replay.close();
  await connection.close();
});
