/** Several Spokes on one connection to a hub. */
import assert from "node:assert/strict";
import { Spoke, SpokeRelay, type SpokeStatusType } from "../../lib/spoke/mod.ts";
import { createEvent, getTime, ScriptedHub } from "../servers/hub/scripted_hub.ts";
import { within } from "../support/deadline.ts";

/** A relay with its clients. */
class RunningRelay implements AsyncDisposable {
  readonly relay: SpokeRelay;
  readonly #ports: MessagePort[] = [];
  readonly #spokes: Spoke[] = [];

  constructor(url: string) {
    this.relay = new SpokeRelay(url);
  }

  /** Adds a port. Returns its other end. */
  add(): MessagePort {
    const { port1, port2 } = new MessageChannel();
    this.relay.addConnection(port1);
    this.#ports.push(port1);
    return port2;
  }

  /** Adds a Spoke. */
  connect(): Spoke {
    const spoke = new Spoke(this.add());
    this.#spokes.push(spoke);
    return spoke;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const spoke of this.#spokes) await spoke.close();
    for (const port of this.#ports) port.close();
    await this.relay.close();
  }
}

/** Collects the payloads that a Spoke receives for a filter. */
function heardBy(spoke: Spoke, filter: string): { readonly heard: unknown[]; until(payload: unknown): Promise<void> } {
  const heard: unknown[] = [];
  let check = () => {};
  spoke.addEventListener(filter, ({ detail }) => {
    heard.push(detail);
    check();
  });
  const until = (payload: unknown) =>
    within(new Promise<void>((resolve) => (check = () => heard.includes(payload) && resolve())()), `${payload}`);
  return { heard, until };
}

function status(spoke: Spoke, type: SpokeStatusType): Promise<string> {
  return within(
    new Promise((resolve) => spoke.addEventListener(type, ({ detail }) => resolve(detail.reason), { once: true })),
    type,
  );
}

Deno.test("the relay passes an event to each of its subscribers, and unsubscribes when no client needs it", async () => {
  await using hub = new ScriptedHub();
  await using relay = new RunningRelay(hub.url);
  const peer = await hub.next();
  const [one, two] = [relay.connect(), relay.connect()];
  const first = heardBy(one, "n");
  assert.deepEqual(await peer.accept("p0"), { topic: ["n"], replay: 0 });
  const second = heardBy(two, "n");
  const other = heardBy(two, "m");
  assert.deepEqual(await peer.accept("p0"), { topic: ["n", "m"], replay: 0 });
  await within(Promise.all([one.ready, two.ready]), "readiness");

  peer.send(createEvent("n", 1), createEvent("m", 2));
  await Promise.all([first.until(1), second.until(1), other.until(2)]);
  assert.deepEqual([first.heard, second.heard, other.heard], [[1], [1], [2]]);

  await two.close();
  assert.deepEqual((await peer.expect("__unsubscribe")).payload, { topic: ["m"] });
  await one.close();
  assert.deepEqual((await peer.expect("__unsubscribe")).payload, { topic: ["n"] });
});

Deno.test("the relay publishes for its clients, and returns the hub's answers to them", async () => {
  await using hub = new ScriptedHub();
  await using relay = new RunningRelay(hub.url);
  const peer = await hub.next();
  const spoke = relay.connect();
  const refused = status(spoke, "__error");
  for (const detail of [1.5, { text: "é\n" }]) {
    spoke.dispatchEvent(new CustomEvent("message.sent:c", { detail }));
    const { type, id, payload, ref } = await peer.next();
    assert.deepEqual({ type, id, payload }, { type: "message.sent", id: "c", payload: detail });
    if (detail === 1.5) peer.send({ type: "__published", payload: { ref, at: "1", time: getTime(1) } });
    else peer.send({ type: "__error", payload: { ref, reason: "you may not" } });
  }
  assert.match(await refused, /you may not$/);
});

Deno.test("a filter that the hub refuses leaves the others of the client in force", async () => {
  await using hub = new ScriptedHub();
  await using relay = new RunningRelay(hub.url);
  const peer = await hub.next();
  const spoke = relay.connect();
  const { until } = heardBy(spoke, "n");
  spoke.addEventListener("secret", () => {});
  const refused = new Promise((resolve) => spoke.addEventListener("__error", ({ detail }) => resolve(detail.topic)));
  assert.deepEqual(await peer.refuse("you may not", "secret"), { topic: ["n", "secret"], replay: 0 });
  assert.deepEqual(await peer.accept("p0"), { topic: ["n"], replay: 0 });
  assert.equal(await within(refused, "the refusal"), "secret");
  peer.events(1);
  await until(1);
});

Deno.test("the relay resumes after its connection has closed, and its clients learn of a gap", async () => {
  await using hub = new ScriptedHub();
  await using relay = new RunningRelay(hub.url);
  const spoke = relay.connect();
  const { heard, until } = heardBy(spoke, "n");
  const first = await hub.next();
  await first.accept("p0");
  first.events(1);
  await until(1);
  const ended = status(spoke, "__error");
  first.close(1001, "the hub is ending");
  assert.match(await ended, /^the connection to ws:.* ended: the hub is ending$/);
  const second = await hub.next();
  assert.deepEqual(await second.accept("p1"), { topic: ["n"], after: "p1" });
  second.events(2);
  await until(2);
  assert.deepEqual(heard, [1, 2]);

  let peer = second;
  for (const reason of ["the first gap", "the second gap"]) {
    const missed = status(spoke, "__missed");
    peer.close();
    peer = await hub.next();
    await peer.refuse(reason);
    await peer.accept("p9");
    assert.match(await missed, new RegExp(reason));
  }
  // A bus in memory that is restarted counts its ids from the start.
  peer.events(1, 3);
  await until(3);
  assert.deepEqual(heard, [1, 2, 1, 3]);
});

Deno.test("the relay answers a client that is not a Spoke", async () => {
  await using hub = new ScriptedHub();
  await using relay = new RunningRelay(hub.url);
  await hub.next();
  const port = relay.add();
  for (
    const [sent, answer] of [
      ["hello", /not valid JSON/],
      ['{"type":"__ping","payload":5}', /^\{"type":"__pong","id":"","payload":5\}$/],
      ['{"type":"__subscribe","payload":{"topic":"a..b"}}', /has an empty segment/],
      ['{"type":"__identify"}', /does not support __identify/],
    ] as const
  ) {
    const answered = new Promise<string>((resolve) => port.onmessage = ({ data }) => resolve(data));
    port.postMessage(sent);
    assert.match(await within(answered, sent), answer);
  }
  port.close();
});
