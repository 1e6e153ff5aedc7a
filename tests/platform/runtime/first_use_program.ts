/**
 * Uses a bus for the first time in a timer or a request handler, with several calls at once. Prints their results.
 *
 * Arguments: the address of the bus, `timer` or `handler`, and the names of the calls.
 */
// With this import, Deno loads the rest of Node at the first call for one of its modules.
import process from "node:process";
import { openBus } from "../../../mod.ts";

const [address, place, ...names] = process.argv.slice(2);
const bus = await openBus(address);

const CALLS: Record<string, () => Promise<unknown>> = {
  key: () => bus.publish("order.placed", 7, { key: "order-7" }).then(() => "stored"),
  delay: () => bus.publish("order.overdue", 7, { key: "order-7", delayMs: 60_000 }).then(() => "scheduled"),
  cron: () => bus.publish("report", 7, { key: "daily", cron: "0 3 * * *" }).then(() => "recurring"),
  work: () => bus.work("g", "question", () => 42, { reply: true }).ready.then(() => "working"),
  request: () => bus.request("question").then(({ detail }) => detail),
  subscribe: () => bus.subscribe("order.>").ready.then(() => "subscribed"),
  // A pending microtask of the program itself.
  later: () => Promise.resolve().then(CALLS.delay),
};

async function callAll(): Promise<string> {
  return (await Promise.all(names.map((name) => CALLS[name]()))).join(" ");
}

if (place === "timer") {
  console.log(await new Promise((resolve) => setTimeout(() => resolve(callAll()))));
} else {
  const options = { hostname: "127.0.0.1", port: 0, onListen() {} };
  await using server = Deno.serve(options, async () => new Response(await callAll()));
  console.log(await (await fetch(`http://127.0.0.1:${server.addr.port}`)).text());
}
await bus.close();
