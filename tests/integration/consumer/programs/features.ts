// Uses each part of Ollie that loads late, on each bus of its arguments: directly, and through a hub.
import { type Bus, openBus, reply } from "@ollie/ollie";
import { serveHub } from "@ollie/ollie/hub";

async function useFeatures(bus: Bus, name: string, address: string): Promise<unknown[]> {
  const results: unknown[] = [];
  for (
    const [topic, options] of Object.entries({
      cron: { cron: "* * * * * *", timeZone: "UTC" },
      due: { delayMs: 100 },
    })
  ) {
    await using events = bus.subscribe(`${name}.${topic}`);
    await events.ready;
    await bus.publish(`${name}.${topic}`, topic, options);
    results.push((await events.next()).value?.text());
  }

  await using worker = bus.work(name, `${name}.job`, ({ detail }) => results.push(detail));
  await worker.ready;
  await bus.publish(`${name}.job`, "job");
  await worker.drain();

  const cursor = address === "mem:" ? undefined : `${crypto.randomUUID()}.cursor`;
  await using requests = bus.subscribe(`${name}.ask`, { cursor });
  await requests.ready;
  const [answer] = await Promise.all([
    bus.request(`${name}.ask`, "", { timeoutMs: 60_000 }),
    requests.next().then(({ value }) => value && reply(bus, value, "answer")),
  ]);
  return [...results, answer.detail];
}

for (const address of Deno.args) {
  await using bus = await openBus(address);
  await using hub = await serveHub(bus, { port: 0, transport: "ws" });
  await using remote = await openBus(hub.url.replace("http", "ws"));
  const results = await Promise.all([useFeatures(bus, "direct", address), useFeatures(remote, "remote", address)]);
  const { openapi } = await (await fetch(`${hub.url}/openapi.json`)).json();
  console.log(...results.flat(), openapi, (await (await fetch(hub.url)).text()).slice(0, 15));
}
for (const scheme of ["nats", "redis", "iroh"]) {
  await openBus(`${scheme}://host`).catch((error) => console.log(error.message.split("; ")[1]));
}
