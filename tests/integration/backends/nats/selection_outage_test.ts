/** A subscriber that shares the consumer of a selection, and begins while that consumer is being replaced. */
import assert from "node:assert/strict";
import { parsePosition } from "../../../../lib/backends/nats/event_id.ts";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { until } from "../../../support/deadline.ts";
import { takeTexts } from "../../../support/reading.ts";
import { startTcpProxy } from "../../../support/tcp_proxy.ts";
import { NatsServer } from "./nats_server.ts";

const STREAM = { stream: "EVENTS" };

/** Starts a proxy for a server. After an outage, it acts as a cluster does that cannot place consumers yet. */
async function startProxy(serverPort: number) {
  let isUp = true;
  let refusals = 0;
  const firstRefusal = Promise.withResolvers<void>();
  const proxy = await startTcpProxy(serverPort, (client, server) => {
    if (!isUp) return client.destroy();
    server.pipe(client);
    client.setEncoding("latin1").on("data", (text: string) => {
      // No responder has the changed subject.
      const isRefused = text.includes('"deliver_subject"') && refusals-- > 0;
      if (isRefused) firstRefusal.resolve();
      server.write(isRefused ? text.replace("$JS.API.CONSUMER", "$NO.API.CONSUMER") : text, "latin1");
    });
  });
  return {
    ...proxy,
    url: `nats://127.0.0.1:${proxy.port}/ollie`,
    /** Closes all connections. Resolves when the client has noticed that, and tries again. */
    async beginOutage() {
      isUp = false;
      proxy.closeConnections();
      await proxy.waitForConnection();
    },
    /** Resolves when the client has reconnected, and has failed to create a consumer. It will fail some more times. */
    async endOutage() {
      isUp = true;
      refusals = 4;
      await firstRefusal.promise;
    },
  };
}

for (const start of ["a position", "the start", "the latest"] as const) {
  Deno.test(`a subscriber that begins at ${start} right after an outage gets no event twice`, async () => {
    await using server = await NatsServer.start({ jetStream: true });
    using proxy = await startProxy(server.port);
    await using publisher = await NatsBus.open(server.url(), STREAM);
    await using bus = await NatsBus.open(proxy.url, STREAM);
    await publisher.publish("old", "0");
    await using selection = bus.select();
    await selection.ready;
    await publisher.publish("n", "1");
    const { id } = await publisher.publish("n", "2");
    await until("the selection to skip both events", () => parsePosition(selection.position ?? "").passed === 3);

    await proxy.beginOutage();
    await selection.add("n");
    await proxy.endOutage();
    const [from, stored] = ({
      "a position": [{ after: id }, []],
      "the start": ["start", ["1", "2"]],
      "the latest": ["latest", ["2"]],
    } as const)[start];
    await using events = bus.subscribe("n", { from });
    const receiving = takeTexts(events, stored.length + 1);
    await events.ready;
    await publisher.publish("n", "3");
    assert.deepEqual(await receiving, [...stored, "3"]);
  });
}
