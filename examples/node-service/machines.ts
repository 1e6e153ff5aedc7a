/**
 * Runs the workers on a NATS bus, which several machines can share. It needs the NATS client, as docs/node.md says.
 *
 *     OLLIE_BUS=nats://127.0.0.1/shop node machines.ts
 */
import { openBus } from "@ollie/ollie";
import "@ollie/ollie/nats";
import { type Events, startWorkers } from "./shop.ts";

export const bus = await openBus<Events>(process.env.OLLIE_BUS ?? "nats://127.0.0.1/shop");
startWorkers(bus);
