/** `Spoke.publish` and `Spoke.subscribe`: ids, types, stored events, and errors. */
import assert from "node:assert/strict";
import { createPubSub } from "@graphql-yoga/subscription";
import { DirectoryBus, MemoryBus } from "../../lib/backends/mod.ts";
import { createUrlTransport } from "../../lib/backends/hub/transport.ts";
import { Hub, serveHub, Tokens } from "../../lib/servers/hub/mod.ts";
import { BusError, Spoke } from "../../lib/spoke/mod.ts";
import { TopicError } from "../../mod.ts";
import { make, nameAt } from "../backends/directory/bus_files.ts";
import { ScriptedHub } from "../servers/hub/scripted_hub.ts";
import { ServedDirectory } from "../servers/hub/served_directory.ts";
import { until, within } from "../support/deadline.ts";
import { pruneDirectory } from "../support/prune.ts";
import { temporaryDirectory } from "../support/temporary.ts";
import { details, next } from "./reading.ts";

const IDS = ["alice@example.com", "Living Room", "Living%20Room", "a..b", "*", ">", "a.*", "a:b", ""];
const tokens = await Tokens.parse("secret ann pub=chat:kitchen sub=chat:kitchen");

function toSocketUrl({ url }: { readonly url: string }): string {
  return url.replace("http", "ws");
}

/** Waits until the hub has received the events that were published so far. */
async function catchUp(spoke: Spoke): Promise<void> {
  const marks = spoke.subscribe("mark.a");
  await spoke.publish("mark.a");
  await next(marks);
  await marks.return();
}

Deno.test("an id in { type, id } arrives unchanged and matches only itself", async () => {
  await using hub = await ServedDirectory.start();
  await using spoke = new Spoke(toSocketUrl(hub));
  const subscriptions = IDS.map((id) => spoke.subscribe({ type: "user", id }));
  for (const round of [1, 2]) for (const id of IDS) await spoke.publish(`user:${id}`, round);
  for (const [i, id] of IDS.entries()) {
    for (const round of [1, 2]) {
      const { name, detail } = await next(subscriptions[i]);
      assert.deepEqual([name, detail], [{ type: "user", id }, round]);
    }
  }
});

Deno.test("a listener's name is type:id, or a filter if it has a wildcard", async () => {
  await using hub = await ServedDirectory.start();
  await using spoke = new Spoke(toSocketUrl(hub));
  const ids = ["alice@example.com", "Living Room", "a..b", "", "*"];
  const heard: Record<string, string[]> = {};
  for (const id of ids) spoke.addEventListener(`user:${id}`, ({ type, name }) => (heard[type] ??= []).push(name.id));
  const end = spoke.subscribe("end");
  for (const id of ids) spoke.dispatchEvent(new CustomEvent(`user:${id}`));
  await spoke.publish("end");
  await next(end);
  assert.deepEqual(heard, {
    "user:alice@example.com": ["alice@example.com"],
    "user:Living Room": ["Living Room"],
    "user:a..b": ["a..b"],
    "user:": [""],
    "user:*": ["alice@example.com", "Living Room", "a..b", "*"],
  });
});

Deno.test("a Spoke and HTTP name an id with dots alike", async () => {
  await using hub = await ServedDirectory.start();
  await using spoke = new Spoke(toSocketUrl(hub));
  const mail = spoke.subscribe("mail:ann@example.com");
  await spoke.publish("mail:ann@example.com", "spoke");
  await (await fetch(`${hub.url}/pub/mail:ann@example.com`, { method: "POST", body: "http" })).text();
  for (const payload of ["spoke", "http"]) {
    const { topic, name, detail } = await next(mail);
    assert.deepEqual([topic, name.id, detail], ["mail:ann@example.com", "ann@example.com", payload]);
  }
});

Deno.test("a Spoke stays subscribed while another name or subscription has the same filter", async () => {
  await using hub = await ServedDirectory.start();
  await using spoke = new Spoke(toSocketUrl(hub));
  const listener = () => {};
  spoke.addEventListener("color:", listener);
  const [cancelled, kept] = [spoke.subscribe("color"), spoke.subscribe("color")];
  await spoke.ready;
  spoke.removeEventListener("color:", listener);
  await cancelled.return();
  await spoke.publish("color", "red");
  assert.equal((await next(kept)).detail, "red");
  assert.equal((await cancelled.next()).done, true);
});

Deno.test("a typed Spoke takes only declared events, also from Yoga's createPubSub", async () => {
  type Events = { "user:followers": [user: string, payload: { count: number }]; color: [string]; reset: [] };
  await using hub = await ServedDirectory.start();
  await using spoke = new Spoke<Events>(toSocketUrl(hub));
  const counts = spoke.subscribe({ type: "user:followers", id: "a.b" });
  const heard = new Promise<number>((resolve) => {
    spoke.addEventListener("user:followers:a.b", ({ detail }) => resolve(detail.count));
  });
  createPubSub<Events>({ eventTarget: spoke }).publish("user:followers", "a.b", { count: 1 });
  await spoke.publish("user:followers:a.b", { count: 2 });
  assert.deepEqual([await heard, (await next(counts)).detail.count, (await next(counts)).detail.count], [1, 1, 2]);
  await spoke.publish("reset");
  // @ts-expect-error -- the type is not declared
  await spoke.publish("colour", "red");
  // @ts-expect-error -- a color is text
  await spoke.publish("color", 1);
  // @ts-expect-error -- the id is missing
  spoke.subscribe("user:followers");
  // @ts-expect-error -- the type is not declared
  spoke.addEventListener("colour", () => {});
  // @ts-expect-error -- the payloads of a filter are not declared
  spoke.addEventListener(">", ({ detail }) => detail.count);
});

Deno.test("each method of a typed Spoke takes the same names", async () => {
  await using hub = await ServedDirectory.start();
  await using spoke = new Spoke<{ said: [room: string, payload: { text: string }] }>(hub.url);
  for (const name of ["said:Living Room", { type: "said", id: "*" }] as const) {
    const text = JSON.stringify(name);
    await spoke.publish(name, { text });
    const state = spoke.state(name);
    await Promise.all([state.ready, spoke.presence(name).ready]);
    assert.deepEqual([...state].map(([, { detail }]) => detail.text), [text]);
    assert.deepEqual((await spoke.history(name)).events.map(({ detail }) => detail.text), [text]);
    assert.equal((await next(spoke.subscribe(name, { from: "start" }))).detail.text, text);
  }
  assert.equal(spoke.state("said:*").get("said:none")?.detail.text, undefined);
  // @ts-expect-error -- the type is not declared
  spoke.presence("siad:r");
  // @ts-expect-error -- nor is it with a wildcard
  spoke.state("siad:*");
  // @ts-expect-error -- the id belongs in the name
  assert.throws(() => spoke.subscribe("said", "room"), /an id belongs in the name/);
  // @ts-expect-error -- the same
  await assert.rejects(spoke.history("said", "room"), /an id belongs in the name/);
});

Deno.test("publish resolves to the id of the event, and rejects if the event is refused", async () => {
  await using hub = await ServedDirectory.start({ tokens });
  await using spoke = new Spoke(toSocketUrl(hub), { token: "secret" });
  const kitchen = spoke.subscribe("chat:kitchen");
  const { id } = await spoke.publish("chat:kitchen", "hello");
  const event = await next(kitchen);
  assert.deepEqual([event.id, event.publisher], [id, "ann"]);
  await assert.rejects(spoke.publish("chat:garden", "hello"), /ann may not publish "chat:garden"/);
  await assert.rejects(spoke.publish("a..b", "hello"), TopicError);
  await assert.rejects(spoke.publish("chat:kitchen", new Map()), TypeError);
});

Deno.test("publish takes a payload and options, as on a bus", async () => {
  await using hub = await ServedDirectory.start();
  await using spoke = new Spoke(toSocketUrl(hub));
  const events = spoke.subscribe(">");
  const options = { headers: { unit: "rgb" }, key: "1" };
  const { id } = await spoke.publish("c", "red", options);
  const { topic, detail, headers } = await next(events);
  assert.deepEqual([topic, detail, headers?.unit], ["c", "red", "rgb"]);
  assert.equal((await spoke.publish("c", "red", options)).id, id);
  // @ts-expect-error -- the third argument is not a payload
  await assert.rejects(spoke.publish("c", "red", { text: "hello" }), /an id belongs in the name/);
});

for (const from of ["now", "start"] as const) {
  Deno.test(`a subscription from ${from} rejects if the hub refuses it`, async () => {
    await using hub = await ServedDirectory.start({ tokens });
    await using spoke = new Spoke(toSocketUrl(hub), { token: "secret" });
    const garden = spoke.subscribe("chat:garden", { from });
    await assert.rejects(garden.ready, /may not subscribe to "chat:garden"/);
    await assert.rejects(garden.next(), /may not subscribe to "chat:garden"/);
    assert.equal((await garden.next()).done, true);
  });

  Deno.test(`a subscription from ${from} rejects when its token is revoked`, async () => {
    await using bus = new MemoryBus();
    await using stored = await ServedDirectory.start();
    await using hub = await serveHub(from === "now" ? bus : stored.bus, { port: 0, tokens });
    await using spoke = new Spoke(toSocketUrl(hub), { token: "secret" });
    const kitchen = spoke.subscribe("chat:kitchen", { from });
    await kitchen.ready;
    await hub.changeTokens(await Tokens.parse("other bob all"));
    await assert.rejects(next(kitchen), /the token is not valid any more/);
  });

  Deno.test(`a subscription from ${from} ends when its signal is aborted, or the Spoke is closed`, async () => {
    await using hub = await ServedDirectory.start();
    const spoke = new Spoke(toSocketUrl(hub));
    const stop = new AbortController();
    const [aborted, closed] = [stop.signal, undefined].map((signal) => spoke.subscribe("n", { from, signal }).next());
    stop.abort();
    assert.equal((await within(aborted, "the end")).done, true);
    await spoke.close();
    assert.equal((await within(closed, "the end")).done, true);
    await assert.rejects(spoke.subscribe("n", { from }).next(), /was closed/);
  });
}

Deno.test("a Spoke has one socket, however many subscriptions and states begin with stored events", async () => {
  let sockets = 0;
  await using hub = await ServedDirectory.start();
  for (const n of [1, 2, 3]) await hub.bus.publish("n", `${n}`);
  const transport = createUrlTransport({ url: toSocketUrl(hub), token: undefined });
  await using spoke = new Spoke({ ...transport, connect: () => (sockets++, transport.connect()) });
  await catchUp(spoke);
  const live = spoke.subscribe("n");
  const stored = Array.from(
    { length: 20 },
    (_, i) => spoke.subscribe("n", { from: { last: 1 + i % 3 } }),
  );
  const state = spoke.state("n");
  await Promise.all([live, state, ...stored].map(({ ready }) => ready));
  assert.equal(state.get("n")?.detail, 3);
  for (const n of [4, 5]) await spoke.publish("n", n);
  for (const [i, subscription] of stored.entries()) {
    assert.deepEqual(await details(subscription, 3 + i % 3), [1, 2, 3, 4, 5].slice(2 - i % 3));
  }
  await until("the last change", () => state.get("n")?.detail === 5);
  assert.deepEqual([await details(live, 2), sockets], [[4, 5], 1]);
});

Deno.test("a Spoke receives the stored events of a hub over a port", async () => {
  await using served = await ServedDirectory.start();
  await served.bus.publish("n", "1");
  const hub = new Hub(served.bus);
  const { port1, port2 } = new MessageChannel();
  hub.addConnection(port1);
  const spoke = new Spoke(port2);
  assert.deepEqual(await details(spoke.subscribe("n", { from: "start" }), 1), [1]);
  await Promise.all([spoke.close(), hub.close()]);
});

Deno.test("only the subscription that replays an unreadable or a removed event gets a gap", async () => {
  using directory = temporaryDirectory();
  const names = [1, 2, 3].map((n) => nameAt(n));
  make(directory.path, names, "x");
  await pruneDirectory(directory.path, { keep: 1 });
  Deno.truncateSync(`${directory.path}/events/${names[2]}`, 11 * 1024 * 1024);
  await using bus = new DirectoryBus(directory.path);
  await using hub = await serveHub(bus, { port: 0 });
  await using spoke = new Spoke(toSocketUrl(hub));
  const gaps: BusError[] = [];
  const live = spoke.subscribe("n");
  const stored = spoke.subscribe("n", { from: { after: names[0] }, onGap: (gap) => gaps.push(gap) });
  await Promise.all([live.ready, stored.ready]);
  await spoke.publish("n", 4);
  assert.deepEqual([await details(stored, 1), gaps.length, await details(live, 1)], [[4], 2, [4]]);
});

Deno.test("a wrong token rejects ready, publish, subscriptions and states", async () => {
  await using hub = await ServedDirectory.start({ tokens });
  await using spoke = new Spoke(toSocketUrl(hub), { token: "wrong" });
  await using state = spoke.state("chat:kitchen");
  const waiting = [spoke.ready, spoke.publish("n"), spoke.subscribe("n").next(), state.ready];
  waiting.push(spoke.subscribe("n", { from: "start" }).next());
  const message = `cannot connect to ${spoke.url}: the hub does not accept the token (401)`;
  await within(
    Promise.all(waiting.map((promise) => assert.rejects(promise, new BusError("forbidden", message)))),
    "the errors",
  );
});

Deno.test("a missing token rejects ready where the WebSocket hides the status", async () => {
  await using hub = await ServedDirectory.start({ tokens });
  const connect = () => {
    throw new Error("the connection failed");
  };
  await using spoke = new Spoke({ ...createUrlTransport({ url: toSocketUrl(hub), token: undefined }), connect });
  await assert.rejects(within(spoke.ready, "the error"), /the hub requires a token, and none was given/);
});

Deno.test("a subscription is not ready when it only shares an event with a live filter", async () => {
  await using hub = new ScriptedHub();
  await using spoke = new Spoke(hub.url);
  const live = spoke.subscribe("n");
  const peer = await hub.next();
  await peer.accept("p0");
  await live.ready;
  const all = spoke.subscribe(">");
  const request = await peer.expect("__subscribe");
  peer.events(1);
  await next(live);
  assert.equal(await Promise.race([all.ready, "pending"]), "pending");
  peer.subscribed(request, "p1");
  await within(all.ready, "the answer");
});
