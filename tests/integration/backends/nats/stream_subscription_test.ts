/** A subscription that replays a stream, and continues with live events. */
import assert from "node:assert/strict";
import { headers, NatsConnectionImpl } from "../../../../lib/backends/nats/library.ts";
import { StreamReplay } from "../../../../lib/backends/nats/stream/replay.ts";
import { HubBus } from "../../../../lib/backends/mod.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import { until } from "../../../support/deadline.ts";
import { freePort } from "../../../support/ports.ts";
import { REJECT_ON_LOSS, take, takeTexts } from "../../../support/reading.ts";
import { testOnNats } from "./test_on_nats.ts";

const STREAM = { stream: "EVENTS" } as const;

testOnNats(
  "a live event is not missed if the server counts it only after the end of the replay",
  STREAM,
  async (bus) => {
    await bus.publish("a", "1");
    const live = bus.subscribe("a", REJECT_ON_LOSS);
    await live.ready;
    const { read } = StreamReplay.prototype;
    StreamReplay.prototype.read = async function (until) {
      const batch = await read.call(this, until);
      StreamReplay.prototype.read = () => {
        StreamReplay.prototype.read = read;
        return Promise.resolve({ arrivals: [], messages: [], last: batch.last, isLast: true });
      };
      await bus.publish("a", "2");
      await take(live, 1);
      return { ...batch, isLast: false };
    };
    const events = bus.subscribe("a", { ...REJECT_ON_LOSS, from: "start" });
    const [first] = await take(events, 1);
    await bus.publish("a", "3");
    assert.deepEqual([first.text(), ...await takeTexts(events, 1)], ["1", "2"]);
  },
);

for (const from of ["start", "latest"] as const) {
  testOnNats(
    `a subscription from ${from} misses no event if the server reports the end of the stream too early`,
    STREAM,
    async (bus) => {
      await bus.publish("a", "1");
      const { publish } = NatsConnectionImpl.prototype;
      NatsConnectionImpl.prototype.publish = function (subject, data, options) {
        if (!subject.includes(".CONSUMER.MSG.NEXT.")) return publish.call(this, subject, data, options);
        NatsConnectionImpl.prototype.publish = publish;
        publish.call(this, options?.reply ?? "", "", { headers: headers(404, "No Messages") });
      };
      const events = bus.subscribe(">", { ...REJECT_ON_LOSS, from });
      await events.ready;
      await bus.publish("b", "2");
      assert.deepEqual(await takeTexts(events, 2), ["1", "2"]);
    },
  );
}

testOnNats("a subscriber gets a retained event whose copy is still on its way", STREAM, async (bus, server) => {
  await bus.publish("lamp", "old", { headers: { retain: "true" } });
  // A publisher stores the event first, and its copy a moment later.
  const other = await server.connect();
  const marked = headers();
  marked.set("retain", "true");
  await other.request("ollie.lamp", "new", { headers: marked, timeout: 10_000 });
  await other.close();
  await using events = bus.subscribe("lamp", { ...REJECT_ON_LOSS, from: "retained" });
  await events.ready;
  await bus.publish("lamp", "live");
  assert.deepEqual(await takeTexts(events, 2), ["new", "live"]);
});

testOnNats("a subscription gets no gap at its end for removed events of other topics", STREAM, async (bus, server) => {
  await bus.publish("quiet", "old");
  const end = Date.now() + 500;
  await using events = bus.subscribe("quiet", { ...REJECT_ON_LOSS, until: { before: new Date(end).toISOString() } });
  await events.ready;
  for (const text of "123") await bus.publish("other", text);
  await server.administer(({ streams }) => streams.purge("EVENTS", { keep: 1 }));
  assert.deepEqual(await takeTexts(events, Infinity), []);
});

testOnNats("a replay at a hub in front of a restarted hub joins the live events", STREAM, async (bus) => {
  await using stack = new AsyncDisposableStack();
  const options = { port: await freePort(), dashboard: false };
  let upstream = await serveHub(bus, options);
  stack.defer(() => upstream.close());
  const front = stack.use(await serveHub(stack.use(new HubBus(upstream.url.replace("http", "ws"))), { port: 0 }));
  const client = stack.use(new HubBus(front.url.replace("http", "ws")));
  const live = client.subscribe("other");
  await live.ready;
  await bus.publish("other", "");
  await take(live, 1);
  await upstream.close();
  upstream = await serveHub(bus, options);
  const hasOneFilter = async () => {
    const connections: { filters: string[] }[] = await (await fetch(`${upstream.url}/connections`)).json();
    return connections.flatMap(({ filters }) => filters).length === 1;
  };
  await until("the front hub", hasOneFilter);
  await client.subscribe("quiet", { from: "start" }).ready;
  await until("the end of the replay", hasOneFilter);
});
