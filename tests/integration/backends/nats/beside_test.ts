/** A NATS bus in a program that also uses nats.js itself. Each reconnects with its own transport. */
import { connect, type NatsConnection, wsconnect } from "@nats-io/transport-node";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import type { RawSubscription } from "../../../../lib/backends/mod.ts";
import { within } from "../../../support/deadline.ts";
import { freePort } from "../../../support/ports.ts";
import { REJECT_ON_LOSS, takeTexts } from "../../../support/reading.ts";
import { NatsServer } from "./nats_server.ts";
import assert from "node:assert/strict";

/** A way to connect with nats.js. */
interface Way {
  readonly name: string;
  /** The client's language, which its transport sends to the server. */
  readonly lang: string;
  connect(server: NatsServer, webSocketPort: number): Promise<NatsConnection>;
}

const OPTIONS = { reconnectTimeWait: 50, maxReconnectAttempts: -1 };
const WAYS: readonly Way[] = [
  {
    name: "TCP",
    lang: "nats.js",
    connect: ({ port }) => connect({ ...OPTIONS, servers: `127.0.0.1:${port}` }),
  },
  {
    name: "WebSocket",
    lang: "nats.ws",
    connect: (_, port) => wsconnect({ ...OPTIONS, servers: `ws://127.0.0.1:${port}` }),
  },
];

/** Subscribes on a new bus. */
async function subscribed(bus: NatsBus): Promise<RawSubscription> {
  const events = bus.subscribe(">", REJECT_ON_LOSS);
  await events.ready;
  return events;
}

for (const way of WAYS) {
  for (const first of ["the bus", "nats.js"]) {
    Deno.test(`NatsBus and nats.js over ${way.name} reconnect, each by its own transport, when ${first} connected first`, async () => {
      const webSocketPort = await freePort();
      await using server = await NatsServer.start({
        jetStream: true,
        config: `websocket { listen: "127.0.0.1:${webSocketPort}", no_tls: true }`,
      });
      await using bus = new NatsBus(server.url());
      const early = first === "nats.js" ? await way.connect(server, webSocketPort) : undefined;
      const events = await subscribed(bus);
      await using program = early ?? await way.connect(server, webSocketPort);

      const messages = program.subscribe("ollie.>");
      const received = messages[Symbol.asyncIterator]();
      const next = async () => (await within(received.next(), "the program's message")).value?.string();
      await program.flush();
      await bus.publish("color", "before");
      assert.deepEqual([await takeTexts(events, 1), await next()], [["before"], "before"]);

      const reconnected = (async () => {
        for await (const { type } of program.status()) if (type === "reconnect") return;
      })();
      await server.kill();
      await server.restart();
      await within(reconnected, "the program's reconnection");
      await program.flush();
      await bus.publish("color", "after");
      assert.deepEqual((await server.connections()).map(({ lang }) => lang).sort(), [way.lang, "ollie"]);
      assert.deepEqual([await takeTexts(events, 1), await next()], [["after"], "after"]);
    });
  }
}
