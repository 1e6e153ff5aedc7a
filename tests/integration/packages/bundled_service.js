/** A service that uses each part of the package that loads late. It prints what it gets. It has no top-level await. */
import { mkdtempSync } from "node:fs";
import { openBus } from "@ollie/ollie";
import { serveHub, Tokens } from "@ollie/ollie/hub";
import { createPubSub } from "@ollie/ollie/pubsub";
import { Spoke } from "@ollie/ollie/spoke";

async function main() {
  const bus = await openBus(`sqlite:${mkdtempSync("bus-")}/bus.db`);
  const hub = await serveHub(bus, { port: 0, tokens: await Tokens.parse("s3cret alice all\n"), dashboard: true });
  const page = await fetch(hub.url, { headers: { authorization: "Bearer s3cret", accept: "text/html" } });
  console.log(page.status, /<html/.test(await page.text()));

  const address = hub.url.replace("http://", "ws://:s3cret@");
  const [client, spoke] = [await openBus(address), new Spoke(address)];
  await spoke.ready;
  const { promise: text, resolve } = Promise.withResolvers();
  const worker = client.work("g", "tick", (job) => resolve(job.text()));
  await worker.ready;
  await bus.publish("tick", "recurring", { cron: "* * * * * *" });
  console.log(await text, typeof createPubSub, "require" in globalThis);
  for (const part of [worker, spoke, client, hub, bus]) await part.close();
}

main();
