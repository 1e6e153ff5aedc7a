/** Runs a day of the shop: orders, invoices, reminders, a quote and the stock. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import process from "node:process";
import { type Bus, openBus } from "@ollie/ollie";
import type { Events } from "./events.ts";
import { startMailer } from "./mailer.ts";

async function placeOrders(bus: Bus<Events>) {
  await bus.publish("order.placed:Ann Lee", { id: 7, cents: 1250 });
  // With a key, a repeated call stores nothing.
  await bus.publish({ type: "order.placed", id: "Bob" }, { id: 8, cents: 0 }, { key: "order-8" });

  // Without `until`, the loop would then wait for new orders.
  for await (const { name, detail } of bus.subscribe("order.placed:*", { from: "start", until: "now" })) {
    console.log(`${name.id} owes ${detail.cents}`);
  }
}

async function sendInvoices(bus: Bus<Events>) {
  // A new group begins with the stored events. A service would leave the worker running, and not drain it.
  const { dead } = await startMailer(bus).drain();
  console.log(`${dead} dead`);

  for (const { topic, reason } of await bus.jobs.jobs("mail", ["dead"])) console.log(`${topic}: ${reason}`);
  await bus.jobs.drop("mail"); // or retry("mail"), once the cause is fixed
}

async function scheduleReminders(bus: Bus<Events>) {
  // These wait in the bus, so they outlast a restart. Publishing the same name and key again replaces one.
  await bus.publish("order.overdue:7", 1250, { delayMs: 14 * 86_400_000, key: "reminder" });
  await bus.publish("report", null, { cron: "0 3 * * *", timeZone: "Europe/Berlin", key: "nightly" });

  if (await bus.later.cancel({ name: "order.overdue:7", key: "reminder" })) console.log("order 7 is paid in time");
  for (const { topic, cron } of await bus.later.list()) console.log(`${topic} at ${cron}`);
}

async function requestQuote(bus: Bus<Events>) {
  // Without retries, the requester gets an error of the handler at once.
  const options = { reply: true, retries: 0 };
  await bus.work("quotes", "quote", ({ detail }) => ({ cents: 625 * detail.length }), options).ready;

  const answer = await bus.request<{ cents: number }>("quote", ["lamp", "vase"], { timeoutMs: 10_000 });
  console.log(`a lamp and a vase cost ${answer.detail.cents}`);
}

async function countStock(bus: Bus<Events>) {
  await bus.publish("stock:desk lamp", 5);
  await bus.publish("stock:desk lamp", 4);

  const stock = bus.state("stock:*");
  await stock.ready;
  console.log(`${stock.get("stock:desk lamp")?.detail} lamps left`);
}

const directory = mkdtempSync(`${tmpdir()}/shop-`);
const { SHOP_BUS = `sqlite:${directory}/shop.db`, SHOP_TOKEN } = process.env;
const bus = await openBus<Events>(SHOP_BUS, { token: SHOP_TOKEN });
try {
  for (const step of [placeOrders, sendInvoices, scheduleReminders, requestQuote, countStock]) await step(bus);
} finally {
  await bus.close();
  rmSync(directory, { recursive: true });
}
