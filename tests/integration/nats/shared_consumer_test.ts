/** The gaps that readers of a stream get, live and in a replay. */
import assert from "node:assert/strict";
import { GapError } from "../../../mod.ts";
import { parseNatsAddress } from "../../../lib/backends/nats/address.ts";
import { parseEventId } from "../../../lib/backends/nats/event_id.ts";
import { ServerConnection } from "../../../lib/backends/nats/server_connection.ts";
import { SharedConsumer } from "../../../lib/backends/nats/stream/shared_consumer.ts";
import { StreamReplay } from "../../../lib/backends/nats/stream/replay.ts";
import { Stream } from "../../../lib/backends/nats/stream/stream.ts";
import { until, within } from "../../support/deadline.ts";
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

    const all = Promise.withResolvers<void>();
    const arrived: (number | GapError)[] = [];
    const info = stream.info.bind(stream);
    let asked = 0;
    stream.info = async () => {
      const state = await info();
      asked++;
      // The consumer begins before the first event.
      if (asked === 1) return { ...state, last: 0 };
      if (asked > 2) return state;
      // The answer after the first jump comes late. By then, all events have arrived, and the stream removes the first ones.
      await until("the last event", () => consumer.reached === 9);
      await streams.purge("EVENTS", { seq: 5 });
      // With the filter `n`, the sequence first jumps over an event of another topic. The stream still had that
      // event.
      return filter === "n" ? state : await info();
    };
    const consumer: SharedConsumer = new SharedConsumer(stream, [filter], () => {});
    const reader = {
      arrived(position: number) {
        const { sequence, what } = consumer.recent.at(position);
        arrived.push(what instanceof GapError ? what : sequence);
        if (arrived.includes(9) && arrived.some((arrival) => arrival instanceof GapError)) all.resolve();
      },
      fail: all.reject,
    };
    consumer.readers.add(reader, [filter]);
    await within(all.promise, "the last event and the gap");
    const [gap] = arrived.filter((arrival) => arrival instanceof GapError);
    assert.equal(parseEventId(gap.until.id).sequence, 4);
    // A reader of all events gets the gap in its place. Otherwise it could stop reading before it learns of the gap.
    assert.deepEqual(arrived, filter === "n" ? [1, 3, 5, 9, gap] : [1, 2, 3, gap, 5, 6, 7, 8, 9]);
    consumer.leave(reader, [filter]);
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
  const info = stream.info.bind(stream);
  stream.info = async () => {
    await streams.purge("EVENTS", { seq: 8 });
    return await info();
  };
  const replay = new StreamReplay(stream, stream.subjectsOf([">"]), { after: 0 });
  const { arrivals } = await replay.read();
  const [gap] = arrivals.filter((arrival) => arrival instanceof GapError);
  assert.deepEqual([gap.after, gap.until.id].map((id) => parseEventId(id ?? "").sequence), [2, 6]);
  assert.equal(arrivals.length, 8);
  // A reader could stop before it learns of the gap, if that came later.
  assert.equal(arrivals.indexOf(gap), 2);
  replay.close();
  await connection.close();
});
