/** HTTP, 9P and the library refuse a false wildcard, unless it is escaped or part of an id. */
import assert from "node:assert/strict";
import { MemoryBus, openRawBus, wrapBus } from "../../../lib/backends/mod.ts";
import { NinepClient } from "../../../lib/backends/ninep/client.ts";
import { serveNinep } from "../../../lib/servers/ninep/serve.ts";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { link } from "../../../mod.ts";
import { RawWebSocket } from "../../servers/hub/raw_websocket.ts";
import { ServedDirectory } from "../../servers/hub/served_directory.ts";
import { take } from "../../support/reading.ts";

const REFUSED = ["approval.*:*", "color*", "light/#", "a/+/b:7"];

/** Filters that are accepted, and the one topic that each matches. */
const ACCEPTED = [
  ["\\color*", "color*"],
  ["\\light/#", "light/#"],
  ["search:colo*", "search:colo*"],
  ["\\search:colo*", "search:colo*"],
  ["path:a/+/b", "path:a/+/b"],
  ["c++", "c++"],
];
const TOPICS = [...new Set(ACCEPTED.map(([, topic]) => topic))];
const STORED = { from: "start", until: "now" } as const;

/** Serves a bus that has an event on each topic, whose payload is the topic. */
async function serveTopics(): Promise<ServedDirectory> {
  const served = await ServedDirectory.start();
  for (const topic of ["color", ...TOPICS]) await served.bus.publish(topic, topic);
  return served;
}

async function checkFilters(name: string, readFirst: (filter: string) => Promise<unknown>): Promise<void> {
  for (const filter of REFUSED) await assert.rejects(readFirst(filter), /is not a wildcard/, `${name}: ${filter}`);
  for (const [filter, topic] of ACCEPTED) assert.equal(await readFirst(filter), topic, `${name}: ${filter}`);
}

Deno.test("HTTP refuses a false wildcard", async () => {
  await using served = await serveTopics();
  let groups = 0;
  const targets: Record<string, (filter: string) => string> = {
    path: (filter) => `GET /sub/${filter}?replay=all&until=now&format=ndjson`,
    parameter: (filter) => `GET /sub?topic=${filter}&replay=all&until=now&format=ndjson`,
    history: (filter) => `GET /history/${filter}`,
    worker: (filter) => `POST /work/g${groups++}?filter=${filter}&from=start&wait=2&format=json`,
  };
  for (const [name, toTarget] of Object.entries(targets)) {
    await checkFilters(name, async (filter) => {
      const [method, path] = toTarget(encodeURIComponent(filter)).split(" ");
      const response = await fetch(served.url + path, { method });
      const text = await response.text();
      if (response.status === 400) throw new Error(text);
      return /"payload":"(.*?)"/.exec(text)?.[1];
    });
  }
});

Deno.test("9P refuses a false wildcard", async () => {
  await using served = await serveTopics();
  await using server = await serveNinep(served.bus, { listen: "tcp:127.0.0.1:0" });
  await using client = await NinepClient.connect(server.addresses[0]);
  const readFirst = async (path: string, request: string) => {
    await using file = await client.open(path, "readwrite");
    await file.write(new TextEncoder().encode(`${request}\n`));
    return /"payload":"(.*?)"/.exec(new TextDecoder().decode(await file.read()))?.[1];
  };
  await checkFilters("event.json", (filter) => readFirst("event.json", `${filter} replay=all until=now`));
  let groups = 0;
  await checkFilters("work", (filter) => readFirst(`work/g${groups++}.json`, `${filter} from=start`));
});

Deno.test("the library refuses a false wildcard", async () => {
  await using served = await serveTopics();
  await using spoke = new Spoke(served.url);
  for (const [name, bus] of [["bus", wrapBus(served.bus)], ["Spoke", spoke]] as const) {
    await checkFilters(name, async (filter) => (await Array.fromAsync(bus.subscribe(filter, STORED)))[0]?.detail);
    assert.throws(() => bus.work("g", "approval.*:*", () => {}), /is not a wildcard/);
  }
  assert.throws(() => spoke.addEventListener("approval.*:*", () => {}), /is not a wildcard/);
});

Deno.test("link refuses a false wildcard", async () => {
  await using from = new MemoryBus();
  await using to = new MemoryBus();
  await checkFilters("link", async (filter) => {
    await using copies = to.subscribe(">");
    await using _link = await link(from, to, { filter });
    for (const topic of TOPICS) await from.publish(topic, topic);
    return (await take(copies, 1))[0].topic;
  });
});

Deno.test("a __subscribe, and a raw bus over each server, take a false wildcard as a topic", async () => {
  await using served = await serveTopics();
  await using server = await serveNinep(served.bus, { listen: "tcp:127.0.0.1:0" });
  for (const address of [served.url.replace("http", "ws"), server.addresses[0]]) {
    await using remote = await openRawBus(address);
    for (const topic of TOPICS) {
      const events = await Array.fromAsync(remote.subscribe(topic, STORED));
      assert.deepEqual(events.map((event) => event.topic), [topic], address);
    }
  }
  using client = await RawWebSocket.connect(Number(new URL(served.url).port));
  await client.say({ type: "__subscribe", id: "", payload: { topic: "color*:1" } });
  await client.say({ type: "color*", id: "1", payload: "red" });
  assert.deepEqual(await client.hear(), { type: "color*", id: "1", payload: "red" });
});
