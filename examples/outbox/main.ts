/** Places an order, and runs the relay until the outbox is empty. */
import { fork } from "node:child_process";
import { setTimeout } from "node:timers/promises";
import { openBus } from "@ollie/ollie";
import { db, placeOrder } from "./orders.ts";

const bus = await openBus("sqlite:../order-events.db");
const orders = bus.subscribe("order.new");
await orders.ready;

// No relay is running yet, so the event waits in the outbox.
placeOrder("lamp");

const relay = fork("relay.ts");
for await (const order of orders) {
  console.log(`the relay has published ${order.text()}`);
  break;
}
while (db.prepare("SELECT seq FROM outbox WHERE error IS NULL").get()) await setTimeout(10);
relay.kill();
await bus.close();
