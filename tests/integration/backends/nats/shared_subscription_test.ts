/** Live subscriptions that share one source end when it has failed, and leave no timer. */
import assert from "node:assert/strict";
import { parseNatsAddress } from "../../../../lib/backends/nats/address.ts";
import { SharedSubscription } from "../../../../lib/backends/nats/live/shared_subscription.ts";
import { ServerConnection } from "../../../../lib/backends/nats/server_connection.ts";
import { Backlog, QueuedSubscription } from "../../../../lib/core/bus/subscription/queued.ts";
import { BusError } from "../../../../lib/platform/errors/bus_error.ts";
import { NatsServer } from "./nats_server.ts";

Deno.test(
  "subscriptions that end after their source has failed leave no timer",
  { sanitizeOps: true },
  async () => {
    await using server = await NatsServer.start();
    const connection = await ServerConnection.open(parseNatsAddress(server.url("p")));
    const shared = new SharedSubscription(connection, "p", () => {});
    const readers = ["a", "b"].map((filter) => {
      const reader: QueuedSubscription = new QueuedSubscription(
        new Backlog(),
        {},
        () => shared.leave(reader, [filter]),
      );
      return { reader, filter };
    });
    for (const { reader, filter } of readers) await shared.join(reader, [filter]);
    shared.onLost(new BusError("forbidden", "the credentials have expired"));
    for (const { reader } of readers) await assert.rejects(reader.next(), /expired/);
    await connection.close();
  },
);
