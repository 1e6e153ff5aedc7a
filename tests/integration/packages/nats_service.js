/**
 * Uses the shop of examples/node-service on the NATS bus at `OLLIE_BUS`, or with the argument `tls`, passes long events
 * through the bus at the next argument. It prints what it gets, and must then exit by itself.
 */
import { readFileSync } from "node:fs";
import { openBus } from "@ollie/ollie";
import "@ollie/ollie/nats";

async function useShop() {
  const { bus } = await import("./machines.ts");
  const invoiced = bus.subscribe("order.invoiced:*");
  await invoiced.ready;
  await bus.publish("order.placed:7", { cents: 1250 }, { key: "once" });
  console.log((await bus.publish("order.placed:7", { cents: 1 }, { key: "once" })).duplicate);
  console.log((await invoiced.next()).value.detail.cents);
  await bus.publish("order.overdue:8", { cents: 990 }, { delayMs: 3_600_000, key: "reminder" });
  console.log(await bus.later.cancel({ name: "order.overdue:8", key: "reminder" }));
  await bus.publish("color", "red", { headers: { retain: "true" } });
  for (const from of ["start", "retained"]) console.log((await bus.subscribe("color", { from }).next()).value.text());
  console.log((await bus.jobs.workers("invoices"))[0].name === `process ${process.pid}`);
  await bus.close();
}

async function passLongEvents(address, caFile) {
  const bus = await openBus(address, { ca: caFile && readFileSync(caFile, "utf8"), log() {} });
  const events = bus.subscribe("text");
  await events.ready;
  let length = 0;
  for (let i = 0; i < 8; i++) {
    await bus.publish("text", "x".repeat(500_000));
    length += (await events.next()).value.text().length;
  }
  console.log(length);
  await bus.close();
}

const [mode, ...args] = process.argv.slice(2);
await (mode === "tls" ? passLongEvents(...args) : useShop()).catch(({ code, message }) => {
  console.log(code, message);
  if (mode !== "tls") process.exit(1);
});
