/** Recurring events through the servers, and the path `/later` of a hub. */
import assert from "node:assert/strict";
import { mock } from "node:test";
import { DirectoryBus, HubBus, MemoryBus, NinepBus, type RawBus } from "../../../../lib/backends/mod.ts";
import { sleep } from "../../../../lib/platform/async/timers.ts";
import { type Clock, systemClock } from "../../../../lib/platform/time/clock.ts";
import type { DelayedPage } from "../../../../lib/protocols/hub/delayed_page.ts";
import { serveHub, Tokens } from "../../../../lib/servers/hub/mod.ts";
import { serveNinep } from "../../../../lib/servers/ninep/mod.ts";
import { serveNtfy } from "../../../../lib/servers/ntfy/mod.ts";
import { RefusedEventError } from "../../../../mod.ts";
import { MOMENT } from "../../../backends/directory/bus_files.ts";
import { ollie, succeed } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { steppedClock, turnsDuring } from "../../../support/turns.ts";

const YEARLY = { cron: "0 3 1 1 *", timeZone: "Asia/Tokyo" };

/** A year before a moment that has passed, so that the first occurrence of a yearly event is due at once. */
const EARLIER = MOMENT - 366n * 86_400_000_000_000n;

const BUSES: Record<string, (path: string, clock: Clock) => RawBus> = {
  "a directory": (path, clock) => new DirectoryBus(path, { clock }),
  "mem:": (_, clock) => new MemoryBus({ clock }),
};

for (const [name, open] of Object.entries(BUSES)) {
  Deno.test(`the clients of a hub and of a 9P server add recurring events to ${name}`, async () => {
    using directory = temporaryDirectory();
    let clock = () => EARLIER;
    await using bus = open(directory.path, () => clock());
    await using hub = await serveHub(bus, { port: 0, dashboard: false });
    await using ninep = await serveNinep(bus, { listen: "tcp:127.0.0.1:0" });
    await using hubClient = new HubBus(hub.url.replace("http", "ws"));
    await using ninepClient = new NinepBus(ninep.addresses[0]);
    await using events = bus.subscribe("n");
    await events.ready;
    const byHttp = await fetch(`${hub.url}/pub/n?cron=0+3+1+1+*&tz=Asia/Tokyo`, { method: "POST", body: "http" });
    const ids = [(await byHttp.json()).id];
    for (const [text, client] of Object.entries({ hub: hubClient, ninep: ninepClient })) {
      ids.push((await client.publish("n", text, YEARLY)).id);
      await assert.rejects(client.publish("n", "", { cron: "0 0 30 2 *" }), {
        code: "invalid",
        message: /never occurs/,
      });
      await assert.rejects(client.publish("n", "", { ...YEARLY, due: "2000-01-01" }), RefusedEventError);
    }
    clock = systemClock;
    await bus.later?.publishDue?.();
    const texts = [];
    while (texts.length < ids.length) texts.push((await events.next()).value?.text());
    assert.deepEqual(texts.sort(), ["http", "hub", "ninep"]);

    const listed = await hubClient.later.list();
    assert.deepEqual(listed, await bus.later?.list());
    assert.deepEqual(listed.map(({ id }) => id).sort(), ids.toSorted());
    for (const { time, cron, timeZone } of listed) {
      assert.deepEqual([time.slice(4), { cron, timeZone }], ["-12-31T18:00:00.000000000Z", YEARLY]);
      assert(Date.parse(time) > Date.now());
    }
    for (const id of ids) assert(await hubClient.later.cancel(id));
    assert.deepEqual([await hubClient.later.cancel(ids[0]), await hubClient.later.list()], [false, []]);
  });
}

Deno.test("a hub responds with 400 to a request that it cannot delay or repeat", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  const refused = [
    ["cron=often", {}, /is not a cron expression/],
    ["cron=@daily&tz=Mars", {}, /is not a time zone/],
    ["tz=UTC", {}, /no cron expression/],
    ["cron=@daily&due=10m", {}, /leave out "due"/],
    ["ollie-cron=@daily", { "x-github-delivery": "1" }, /cannot publish a webhook on a schedule/],
  ] as const;
  for (const [query, headers, reason] of refused) {
    const response = await fetch(`${hub.url}/pub/n?${query}`, { method: "POST", body: "", headers });
    assert.match(await response.text(), reason);
    assert.deepEqual([response.status, response.headers.get("ollie-error-code")], [400, "invalid"]);
  }
  assert.deepEqual(await bus.later.list(), []);
});

const tokens = await Tokens.parse(`
ann ann pub=chat sub=chat schedule=chat
bob bob pub=chat sub=chat schedule=chat
eve eve pub=chat sub=chat
root root all
`);

Deno.test("a restricted token schedules only with the right to", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, tokens });
  await using ntfy = serveNtfy(bus, { port: 0, tokens });
  await using eve = new HubBus(hub.url.replace("http", "ws"), { token: "eve" });
  const message = /eve may not schedule .*schedule=FILTER/;
  await assert.rejects(eve.publish("chat", "", YEARLY), { code: "forbidden", message });
  const paths = ["/pub/chat?cron=* * * * * *", "/pub/chat?due=1h", "/pub"];
  for (const url of [...paths.map((path) => hub.url + path), `${ntfy.url}/chat?in=1h`]) {
    const headers = { authorization: "Bearer eve", "content-type": "application/x-ndjson" };
    const response = await fetch(url, { method: "POST", headers, body: '{"topic":"chat","payload":1,"due":"1h"}' });
    assert.match(await response.text(), message);
    assert.equal(response.status, 403);
  }
  assert.deepEqual(await bus.later.list(), []);
});

Deno.test("only its author and a full token list, read and cancel a schedule", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, tokens, anonymous: true });
  await using ntfy = serveNtfy(bus, { port: 0, tokens });
  await using stack = new AsyncDisposableStack();
  const [ann, bob, root, anonymous] = ["ann", "bob", "root", undefined].map((token) =>
    stack.use(new HubBus(hub.url.replace("http", "ws"), { token }))
  );
  const recurring = await ann.publish("chat", "secret", YEARLY);
  const delayed = await ann.publish("chat", "secret", { due: "2999-01-01" });
  const ofOperator = await bus.publish("chat", "", { due: "2999-01-02" });
  for (const { later } of [bob, anonymous]) {
    assert.deepEqual(await later.list(), []);
    for (const { id } of [recurring, delayed, ofOperator]) {
      assert.deepEqual([await later.read(id), await later.cancel(id)], [undefined, false]);
    }
  }
  for (const url of [`${hub.url}/later/page`, `${ntfy.url}/chat/json?poll=1&sched=1`]) {
    for (const name of ["ann", "bob", "root"]) {
      const text = await (await fetch(url, { headers: { authorization: `Bearer ${name}` } })).text();
      assert.equal(text.includes("secret"), name !== "bob", text);
    }
  }
  assert.deepEqual((await ann.later.list()).map(({ id }) => id), [recurring.id, delayed.id]);
  assert.deepEqual([await ann.later.cancel(delayed.id), await root.later.cancel(recurring.id)], [true, true]);
});

Deno.test("ollie later shows the author and cancels by author, on the store and through a hub", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await using hub = await serveHub(bus, { port: 0, tokens });
  const toAddress = (token: string) => hub.url.replace("http://", `ws://:${token}@`);
  for (const name of ["ann", "ann", "bob"]) {
    await using client = new HubBus(toAddress(name));
    await client.publish("chat", "", { due: "2999-01-01" });
  }
  const listAuthors = async (address: string) => (await succeed("later", address)).match(/\w+$/gm);
  assert.deepEqual(await listAuthors(directory.path), ["ann", "ann", "bob"]);
  assert.match((await ollie(["later", "cancel", "--author", "ann", toAddress("root")])).stderr, /cancelled 2 /);
  assert.deepEqual(await listAuthors(toAddress("root")), ["bob"]);
});

Deno.test("ollie later cancels an event by its topic and key without a listing", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, tokens });
  const address = hub.url.replace("http://", "ws://:ann@");
  await using client = new HubBus(address);
  await client.publish("chat", "", { due: "2999-01-01", key: "k" });
  const list = mock.method(bus.later, "list");
  await succeed("later", "cancel", "--topic", "chat", address, "k");
  assert.equal(list.mock.callCount(), 0);
  assert.deepEqual(await bus.later.list(), []);
});

Deno.test("a hub formats a list of delayed events in several turns", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0 });
  await Promise.all(Array.from({ length: 1000 }, () => bus.publish("chat", "", { due: "2999-01-01" })));
  const events = await bus.later.list();
  mock.method(bus.later, "list", () => Promise.resolve(events));
  using _clock = steppedClock(1);
  const listing = fetch(`${hub.url}/later`).then((response) => response.json());
  assert(await turnsDuring(listing) >= 8);
  assert.deepEqual(await listing, events);
});

Deno.test("a page has the delayed events of its kind, topic and range", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await bus.publish("car.tax", "", YEARLY);
  for (const [day, topic] of ["car.oil", "tax", "bike.oil"].entries()) {
    await bus.publish(topic, "", { due: `2999-01-0${day + 1}` });
  }
  for (
    const [query, ...expected] of [
      ["kind=recurring", 1, "car.tax"],
      ["kind=delayed&offset=1&limit=1", 3, "tax"],
      ["topic=oil", 2, "car.oil", "bike.oil"],
      ["topic=tax&kind=delayed", 1, "tax"],
      ["topic=*.*&offset=1&limit=1", 3, "car.oil"],
    ]
  ) {
    const { matching, events }: DelayedPage = await (await fetch(`${hub.url}/later/page?${query}`)).json();
    assert.deepEqual([matching, ...events.map(({ topic }) => topic)], expected, `${query}`);
  }
});

Deno.test("a search reads small delayed events together, and large ones one at a time", async () => {
  for (const [size, expectedMax] of [[10, 20], [100_000, 1]]) {
    await using bus = new MemoryBus();
    await using hub = await serveHub(bus, { port: 0, dashboard: false });
    for (let day = 10; day < 30; day++) {
      await bus.publish(`day.${day}`, (day % 5 === 0 ? "needle" : "hay").padEnd(size), { due: `2999-01-${day}` });
    }
    const read = bus.later.read.bind(bus.later);
    let [reading, max] = [0, 0];
    // The later events answer first, as they may on a network.
    mock.method(bus.later, "read", async (id: string) => {
      max = Math.max(max, ++reading);
      await sleep(21 - reading);
      reading--;
      return await read(id);
    });
    // Otherwise, the end of a turn could come between two reads.
    using _clock = steppedClock(0);
    const response = await fetch(`${hub.url}/later/page?search=needle&offset=1&limit=2`);
    const { delayed, matching, events }: DelayedPage = await response.json();
    assert.deepEqual([delayed, matching, ...events.map(({ topic }) => topic)], [20, 4, "day.15", "day.20"]);
    assert.equal(max, expectedMax);
  }
});
