/** Recurring events through the servers, and the path `/later` of a hub. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/directory/mod.ts";
import { type Clock, systemClock } from "../../../../lib/platform/time/clock.ts";
import { Access } from "../../../../lib/servers/auth/access.ts";
import { HubBus, serveHub } from "../../../../lib/servers/hub/mod.ts";
import { NinepBus, serveNinep } from "../../../../lib/servers/ninep/mod.ts";
import { type Bus, MemoryBus, RefusedEventError } from "../../../../mod.ts";
import { MOMENT } from "../../../backends/directory/bus_files.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const YEARLY = { cron: "0 3 1 1 *", timeZone: "Asia/Tokyo" };

/** A year before a moment that has passed, so that the first occurrence of a yearly event is due at once. */
const EARLIER = MOMENT - 366n * 86_400_000_000_000n;

const BUSES: Record<string, (path: string, clock: Clock) => Bus> = {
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
    const texts = [];
    while (texts.length < ids.length) texts.push((await events.next()).value?.text());
    assert.deepEqual(texts.sort(), ["http", "hub", "ninep"]);

    clock = systemClock;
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
    ["due=10m", { "idempotency-key": "1" }, /leave out the id or the due time/],
    ["cron=often", {}, /is not a cron expression/],
    ["cron=@daily&tz=Mars", {}, /is not a time zone/],
    ["tz=UTC", {}, /no cron expression/],
    ["cron=@daily&due=10m", {}, /leave out "due"/],
    ["cron=@daily", { "x-github-delivery": "1" }, /cannot repeat a webhook/],
  ] as const;
  for (const [query, headers, reason] of refused) {
    const response = await fetch(`${hub.url}/pub/n?${query}`, { method: "POST", body: "", headers });
    assert.match(await response.text(), reason);
    assert.deepEqual([response.status, response.headers.get("ollie-error-code")], [400, "invalid"]);
  }
  assert.deepEqual(await bus.later.list(), []);
});

Deno.test("a token lists the events that it may read, and cancels those that it may also publish", async () => {
  await using bus = new MemoryBus();
  const access = new Access({ name: "ann", publish: ["own", "blind"], subscribe: ["own", "seen"] });
  const tokens = { authenticate: (token: string) => Promise.resolve(token === "secret" ? access : undefined) };
  await using hub = await serveHub(bus, { port: 0, dashboard: false, tokens });
  await using client = new HubBus(hub.url.replace("http", "ws"), { token: "secret" });
  await assert.rejects(client.publish("seen", "", YEARLY), /ann may not publish "seen"/);
  const own = await client.publish("own", "", YEARLY);
  const blind = await client.publish("blind", "", YEARLY);
  const seen = await bus.publish("seen", "", { due: "2999-01-01" });
  assert.deepEqual((await client.later.list()).map(({ id }) => id), [own.id, seen.id]);
  assert.deepEqual([(await client.later.read(seen.id))?.topic, await client.later.read(blind.id)], ["seen", undefined]);
  await assert.rejects(client.later.cancel(seen.id), /ann may not publish "seen"/);
  assert.deepEqual([await client.later.cancel(blind.id), await client.later.cancel(own.id)], [false, true]);
  const anonymous = await fetch(`${hub.url}/later`);
  await anonymous.body?.cancel();
  assert.equal(anonymous.status, 401);
});
