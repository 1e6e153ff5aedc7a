/** Payloads with a byte order mark or a charset, from each kind of publisher to each kind of subscriber. */
import assert from "node:assert/strict";
import { HubBus, NinepBus, wrapBus } from "../../../lib/backends/mod.ts";
import { serveNinep } from "../../../lib/servers/ninep/mod.ts";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { declareType, ENCODED_PAYLOADS, toLatin1 } from "../../core/event/encoded_payloads.ts";
import { ServedDirectory } from "./served_directory.ts";

const STORED = { from: "start", until: "now" } as const;
const LATIN1 = "text/plain; charset=latin1";

Deno.test("a posted body arrives as its value, and keeps its bytes", async () => {
  await using served = await ServedDirectory.start();
  for (const [type, body] of ENCODED_PAYLOADS) {
    await (await fetch(`${served.url}/pub/a`, { method: "POST", body, ...declareType(type) })).text();
  }
  await using spoke = new Spoke(served.url);
  await using client = new HubBus(served.url);
  for (const bus of [spoke, wrapBus(client), wrapBus(served.bus)]) {
    const received = await Array.fromAsync(bus.subscribe("a", STORED), ({ payload, detail }) => [payload, detail]);
    assert.deepEqual(received, ENCODED_PAYLOADS.map(([, bytes, value]) => [bytes, value]));
  }
  const stream = await (await fetch(`${served.url}/sub/a?replay=all&until=now`)).text();
  const values = Array.from(stream.matchAll(/^data: (\{"type":"a".*)$/gm), ([, data]) => JSON.parse(data).payload);
  assert.deepEqual(values, ENCODED_PAYLOADS.map(([, , value]) => value));
});

Deno.test("a client of a hub publishes the bytes and the charset unchanged, as a link needs", async () => {
  await using served = await ServedDirectory.start();
  await using client = new HubBus(served.url);
  for (const [type, bytes] of ENCODED_PAYLOADS) await client.publish("a", bytes, declareType(type));
  const events = await Array.fromAsync(served.bus.subscribe("a", STORED));
  assert.deepEqual(
    events.map(({ headers, payload }) => [headers?.["content-type"], payload]),
    ENCODED_PAYLOADS.map(([type, bytes]) => [type, bytes]),
  );
});

Deno.test("a published value arrives unchanged, whatever charset its publisher names", async () => {
  const cases: readonly [value: unknown, declared: string | undefined, stored: string | undefined][] = [
    ["\ufeff{}", undefined, "text/plain;charset=UTF-8"],
    ["\ufeffred", undefined, undefined],
    ["door", LATIN1, LATIN1],
    ["Tür 日本", LATIN1, "text/plain; charset=utf-8"],
    ["door", 'text/plain;charset="UTF-16";a=b', "text/plain; charset=utf-8;a=b"],
    [{ a: "ü" }, "application/json; charset=latin1", "application/json; charset=utf-8"],
  ];
  await using served = await ServedDirectory.start();
  await using ninep = await serveNinep(served.bus, { listen: "tcp:127.0.0.1:0" });
  await using spoke = new Spoke(served.url);
  await using hubClient = new HubBus(served.url);
  await using ninepClient = new NinepBus(ninep.addresses[0]);
  await using events = wrapBus(served.bus).subscribe("a", { from: "start" });
  for (const bus of [spoke, wrapBus(hubClient), wrapBus(ninepClient), wrapBus(served.bus)]) {
    for (const [value, declared, stored] of cases) {
      await bus.publish("a", value, declareType(declared));
      const { detail, headers } = (await events.next()).value ?? assert.fail("no event");
      assert.deepEqual([detail, headers["content-type"]], [value, stored]);
    }
  }
  for (const bus of [hubClient, ninepClient, served.bus]) {
    await bus.publish("a", '[ "ü" ]', { headers: { "Content-Type": "application/json; charset=latin1" } });
    assert.deepEqual((await events.next()).value?.detail, ["ü"]);
  }
});

Deno.test("a string in a batch arrives unchanged, whatever charset its line names", async () => {
  await using served = await ServedDirectory.start();
  const body = JSON.stringify({ topic: "a", payload: "Tür", ...declareType(LATIN1) });
  await (await fetch(`${served.url}/pub`, { method: "POST", body, ...declareType("application/x-ndjson") })).text();
  assert.deepEqual(await Array.fromAsync(served.bus.subscribe("a", STORED), (event) => event.text()), ["Tür"]);
});

Deno.test("the preview of a delayed event is in its charset", async () => {
  await using served = await ServedDirectory.start();
  const request = { method: "POST", body: toLatin1("Tür"), ...declareType(LATIN1) };
  await (await fetch(`${served.url}/pub/a?due=1h`, request)).text();
  assert.match(await (await fetch(`${served.url}/later/page`)).text(), /"preview":"Tür"/);
});

Deno.test("the reason of a failed job is read in the charset of its request", async () => {
  await using served = await ServedDirectory.start();
  const { id } = await served.bus.publish("a", "x");
  const taken = await fetch(`${served.url}/work/g?from=start`, { method: "POST" });
  await taken.text();
  const request = { method: "POST", body: toLatin1("Tür"), ...declareType(LATIN1) };
  await (await fetch(`${served.url}/work/g/${taken.headers.get("ollie-job")}/fail`, request)).text();
  assert.equal((await served.bus.groups.job("g", id))?.reason, "Tür");
});

Deno.test("a batch and a CloudEvent may have a byte order mark or a charset", async () => {
  await using served = await ServedDirectory.start();
  const cloudEvent = { specversion: "1.0", id: "1", source: "/", type: "a", datacontenttype: LATIN1, data: "Tür" };
  const bodies = {
    "application/x-ndjson": JSON.stringify({ topic: "a", payload: "Tür" }),
    "application/cloudevents+json": JSON.stringify(cloudEvent),
  };
  for (const [type, json] of Object.entries(bodies)) {
    for (const [charset, body] of Object.entries({ "utf-8": `\ufeff${json}`, latin1: toLatin1(json) })) {
      const request = { method: "POST", body, ...declareType(`${type}; charset=${charset}`) };
      await (await fetch(`${served.url}/pub`, request)).text();
    }
  }
  const texts = await Array.fromAsync(served.bus.subscribe("a", STORED), (event) => event.text());
  assert.deepEqual(texts, Array(4).fill("Tür"));
});
