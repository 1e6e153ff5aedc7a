/** The client that keeps a connection to a hub, against a hub that breaks every rule. */
import assert from "node:assert/strict";
import { parseHubAddress } from "../../../lib/backends/hub/address.ts";
import { HubClient } from "../../../lib/backends/hub/hub_client.ts";
import { BusError } from "../../../mod.ts";
import { getTime, ScriptedHub } from "../../servers/hub/scripted_hub.ts";
import { within } from "../../support/deadline.ts";
import { Recorder } from "./recorder.ts";

function envelope(payload: unknown): string {
  return JSON.stringify({ type: "n", id: "", payload });
}

Deno.test("a client offers the batch protocol in second place, and its token", async () => {
  await using hub = new ScriptedHub();
  await using _plain = new Recorder(hub.url);
  assert.deepEqual((await hub.next()).protocols, ["basic", "ollie.v1"]);
  await using _token = new Recorder(hub.url.replace("//", "//:s3cr.et~@"));
  assert.deepEqual((await hub.next()).protocols, ["basic", "ollie.v1", "ollie.token.s3cr.et~"]);
});

Deno.test("parseHubAddress rejects an invalid address with a reason that hides the token", () => {
  for (
    const [address, message] of [
      ["/ollie/", /it is not a URL/],
      ["ftp://a", /"ftp:\/\/a" is not a hub's address: its scheme is not ws:, wss:, http: or https:; use ws:/],
      ["ws://a:99999", /it is not a URL/],
      ["ws://:secret@a:99999", /"ws:\/\/a:99999" is not/],
      ["ws://", /it is not a URL/],
      ["ws://a#b", /cannot have a #/],
      ["ws://secret@a", /a hub has no user names/],
      ["ws://:sec%20ret@a", /cannot send the token for ws:\/\/a\//],
    ] as const
  ) {
    assert.throws(
      () => parseHubAddress(address),
      (error) => error instanceof BusError && message.test(error.message) && !/sec.{0,3}ret/.test(error.message),
      address,
    );
  }
  assert.throws(() => parseHubAddress("ws://a", ""), /must have one or more letters/);
  assert.deepEqual(parseHubAddress("wss://:a%2Bb%25@h/x?y"), { url: "wss://h/x", query: "?y", token: "a+b%" });
  assert.deepEqual(parseHubAddress("ws://:sec%ret@a").token, "sec%ret");
});

Deno.test("a client subscribes with one request to the filters added in one turn", async () => {
  await using hub = new ScriptedHub();
  await using recorder = new Recorder(hub.url);
  const peer = await hub.next();
  for (const filter of ["a", "b", "c"]) recorder.subscribe(filter);
  assert.deepEqual(await peer.accept("7"), { topic: ["a", "b", "c"], replay: 0 });
  await recorder.waitUntilSubscribed();
  for (const filter of ["a", "c"]) recorder.unsubscribe(filter);
  assert.deepEqual((await peer.expect("__unsubscribe")).payload, { topic: ["a", "c"] });
});

Deno.test("a client that reconnects resumes all live filters with one request, after the last position", async () => {
  await using hub = new ScriptedHub();
  await using recorder = new Recorder(hub.url);
  recorder.subscribe("n");
  const first = await hub.next();
  await first.accept("p0");
  recorder.subscribe("m.*");
  await first.accept("p0");
  first.events(1, 3, 2);
  await recorder.until("n 2");
  first.close(1001, "the hub is ending");
  await recorder.until("ended");
  recorder.subscribe("new");
  const second = await hub.next();
  const again = await second.expect("__subscribe");
  assert.deepEqual(again.payload, { topic: ["n", "m.*"], after: "p2" });
  second.replay(again, 4);
  second.subscribed(again, "p4");
  assert.deepEqual(await second.accept("p4"), { topic: ["new"], replay: 0 });
  second.events(5);
  await recorder.until("n 5");
  assert.deepEqual(recorder.events, [1, 3, 2, 4, 5].map((n) => `n ${n}`));
  second.close();
  assert.deepEqual(await (await hub.next()).accept("p5"), { topic: ["n", "m.*", "new"], after: "p5" });
});

Deno.test("a client that reconnects after a gap resumes at the position after the gap", async () => {
  await using hub = new ScriptedHub();
  await using recorder = new Recorder(hub.url);
  recorder.subscribe("n");
  const first = await hub.next();
  await first.accept("p0");
  first.events(1);
  first.send({ type: "__gap", payload: { after: "1", at: "3", time: getTime(3), position: "p3", reason: "removed" } });
  await recorder.until("missed: removed");
  first.close();
  assert.deepEqual(await (await hub.next()).accept("p3"), { topic: ["n"], after: "p3" });
});

Deno.test("a client that the hub closes for reading too slowly resumes after its last event", async () => {
  await using hub = new ScriptedHub();
  await using recorder = new Recorder(hub.url);
  recorder.subscribe("n");
  const first = await hub.next();
  await first.accept("p0");
  first.events(1);
  await recorder.until("n 1");
  first.close(1013, "events came faster than they were read");
  assert.deepEqual(await (await hub.next()).accept("p1"), { topic: ["n"], after: "p1" });
});

Deno.test("a client that has received no event resumes where it subscribed", async () => {
  for (
    const [at, beginning, missed] of [
      ["7", { after: "7" }, false],
      [undefined, { replay: 0 }, true],
    ] as const
  ) {
    await using hub = new ScriptedHub();
    await using recorder = new Recorder(hub.url);
    recorder.subscribe("n");
    const first = await hub.next();
    await first.accept(at);
    await within(recorder.waitUntilSubscribed(), "the filter in force");
    first.close();
    const second = await hub.next();
    assert.deepEqual(await second.accept(at), { topic: ["n"], ...beginning });
    if (missed) await recorder.until("missed: the connection was lost, and the bus keeps no events");
    second.events(8);
    await recorder.until("n 8");
    assert.equal(recorder.told.some((line) => line.startsWith("missed")), missed);
  }
});

Deno.test("a client resumes a replay and its live filters each after their own position", async () => {
  await using hub = new ScriptedHub();
  await using recorder = new Recorder(hub.url);
  recorder.subscribe("n");
  const first = await hub.next();
  await first.accept("p0");
  first.close();
  // A hub on a remote bus answers at once, and the replay never becomes live.
  const second = await hub.next();
  const replay = await second.expect("__subscribe");
  second.send({ type: "__subscribed", payload: { ref: replay.ref } });
  second.replay(replay, 1);
  recorder.subscribe("*");
  await second.accept("p2");
  second.events(3);
  await recorder.until("n 3");
  second.close();

  const third = await hub.next();
  const behind = await third.expect("__subscribe");
  assert.deepEqual(behind.payload, { topic: ["n"], after: "p1" });
  third.replay(behind, 2, 3, 4);
  third.subscribed(behind, "p4");
  const ahead = await third.expect("__subscribe");
  assert.deepEqual(ahead.payload, { topic: ["*"], after: "p3" });
  third.replay(ahead, 4, 5);
  third.subscribed(ahead, "p5");
  await recorder.until("n 5");
  assert.deepEqual(recorder.events, [1, 3, 2, 3, 4, 4, 5].map((n) => `n ${n}`));
  third.close();
  assert.deepEqual(await (await hub.next()).accept("p5"), { topic: ["n", "*"], after: "p5" });
});

Deno.test("a client asks again for the other filters when the hub refuses one", async () => {
  await using hub = new ScriptedHub();
  await using recorder = new Recorder(hub.url);
  for (const filter of ["a", "secret", "b"]) recorder.subscribe(filter);
  const settled = recorder.waitUntilSubscribed().catch((error) => error);
  const first = await hub.next();
  await first.refuse("you may not", "secret");
  assert.deepEqual(await first.accept("1"), { topic: ["a", "b"], replay: 0 });
  await recorder.until("refused secret");
  assert.match((await settled).message, /^ws:.*: you may not$/);
  recorder.unsubscribe("secret");
  await within(recorder.waitUntilSubscribed(), "the filters in force");
});

Deno.test("a client resumes a replay that has failed at the hub, on the same connection", async () => {
  await using hub = new ScriptedHub();
  await using recorder = new Recorder(hub.url);
  recorder.subscribe("n", "start");
  const first = await hub.next();
  const { ref } = await first.expect("__subscribe");
  first.send({ type: "__position", payload: { ref, position: "1" } }, { type: "__subscribed", payload: { ref } });
  first.send({ type: "__error", payload: { code: "unreadable", reason: "cannot read the event 5", ref } });
  await recorder.until("missed: cannot read the event 5");
  first.send({ type: "__error", payload: { reason: "the disk is gone", topic: ["n"], ref } });
  assert.deepEqual(await first.accept("1"), { topic: ["n"], after: "1" });
});

Deno.test("a client pings a silent hub, and reconnects if no answer comes", async () => {
  await using hub = new ScriptedHub();
  await using recorder = new Recorder(hub.url, { timing: { idleMs: 20, pongMs: 1000 } });
  const first = await hub.next();
  await first.expect("__ping");
  first.send({ type: "__pong", payload: null });
  await first.expect("__ping");
  // No answer to this ping, nor to the next.
  await first.expect("__ping");
  const second = await hub.next();
  await second.expect("__ping");
  assert.match(recorder.told[1], /^ended: nothing has come from it for \d+ ms$/);
});

Deno.test("a client abandons a connection that does not open, and retries", async () => {
  using silent = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  await using recorder = new Recorder(`ws://127.0.0.1:${silent.addr.port}`, { timing: { connectMs: 50 } });
  using _first = await silent.accept();
  using _second = await within(silent.accept(), "another attempt");
  assert.deepEqual(recorder.told[0], "ended: it did not answer within 50 ms");
});

Deno.test("a client disconnects from a server that is not a hub, and reports it", async () => {
  for (
    const [frame, reason] of [
      ["hello", "ended: it sent a frame that is not an envelope, so it is not a hub"],
      ["[]", "ended: it sent a frame that is not an envelope, so it is not a hub"],
      ['{"type":"n","id":5}', "ended: it sent a frame that is not an envelope, so it is not a hub"],
      ['{"type":"n","at":5}', "ended: it sent a frame that is not an envelope, so it is not a hub"],
      [`{"type":"a","id":"${"c".repeat(1001)}"}`, "ended: it sent a frame that is not an envelope, so it is not a hub"],
      [Uint8Array.of(123, 125), "ended: it sent a frame that is not text, so it is not a hub"],
    ] as const
  ) {
    await using hub = new ScriptedHub();
    await using recorder = new Recorder(hub.url);
    const first = await hub.next();
    first.raw(frame);
    await recorder.until(reason);
    await within(first.closed, "the end of the connection");
    await hub.next();
  }
});

Deno.test("a client waits longer after each failed attempt until the hub has answered", async () => {
  const attempts: number[] = [];
  let refused = true;
  await using hub = new ScriptedHub({
    refuse: () => {
      attempts.push(performance.now());
      return refused ? new Response("no", { status: 503 }) : undefined;
    },
  });
  const timing = { retryMs: 4, maxRetryMs: 64 };
  await using recorder = new Recorder(hub.url, { timing });
  recorder.subscribe("n");
  while (attempts.length < 9) await new Promise((resolve) => setTimeout(resolve, 1));
  // Timers never fire early. After the first few attempts, each wait is at least half of the longest.
  for (let i = 6; i < 9; i++) assert(attempts[i] - attempts[i - 1] >= 31, `${attempts}`);
  refused = false;
  await (await hub.next()).accept("1");
  await within(recorder.waitUntilSubscribed(), "the filter in force");
});

Deno.test("a client sends events in order and resolves each when the hub acknowledges it", async () => {
  await using hub = new ScriptedHub();
  await using recorder = new Recorder(hub.url);
  const { client } = recorder;
  const early = client.events.publish("n", envelope("early"));
  const peer = await hub.next();
  const published = [1, 2, 3].map((n) => client.events.publish("n", envelope(n)));
  const frames = [];
  for (let i = 0; i < 4; i++) frames.push(await peer.next());
  assert.deepEqual(frames.map(({ payload }) => payload), ["early", 1, 2, 3]);
  const [zero, one, two, three] = frames.map(({ ref }) => ref);
  published[1].catch(() => {});
  peer.send(
    { type: "__published", payload: { receipts: [[two, "20", getTime(2)]] } },
    { type: "__error", payload: { ref: one, reason: "the disk is full", topic: "n" } },
    { type: "__published", payload: { receipts: [[99, "99", getTime(9)]] } },
    { type: "__published", payload: { receipts: [[zero, "0", getTime(0)]] } },
    { type: "__published", payload: { receipts: [[three, "30", getTime(3)]] } },
  );
  assert.deepEqual(await early, { id: "0", time: getTime(0) });
  await assert.rejects(published[0], /^BusError: ws:.*: the disk is full$/);
  assert.deepEqual(await published[1], { id: "20", time: getTime(2) });
  assert.deepEqual(await published[2], { id: "30", time: getTime(3) });
});

Deno.test("after a reconnect, a client first sends the unacknowledged events again", async () => {
  await using hub = new ScriptedHub();
  await using recorder = new Recorder(hub.url);
  const { client } = recorder;
  const first = await hub.next();
  const published = [1, 2, 3].map((n) => client.events.publish("n", envelope(n)));
  assert.equal(await first.publish("10"), 1);
  await first.next();
  await first.next();
  await published[0];
  first.close();
  await recorder.until("ended");
  published.push(client.events.publish("n", envelope(4)));
  const second = await hub.next();
  for (const n of [2, 3, 4]) assert.equal(await second.publish(`${n}0`), n);
  assert.deepEqual((await Promise.all(published)).map(({ id }) => id), ["10", "20", "30", "40"]);
});

Deno.test("a client that subscribes and then publishes sends the subscription first", async () => {
  await using hub = new ScriptedHub();
  await using recorder = new Recorder(hub.url);
  const { client } = recorder;
  const peer = await hub.next();
  await recorder.until("opened");
  recorder.subscribe("a");
  const published = [client.events.publish("n", envelope(1))];
  await peer.accept("1");
  assert.equal(await peer.publish(), 1);
  recorder.subscribe("b");
  const asked = await peer.expect("__subscribe");
  published.push(client.events.publish("n", envelope(2)));
  assert.equal(await peer.publish(), 2);
  recorder.subscribe("c");
  published.push(client.events.publish("n", envelope(3)));
  peer.subscribed(asked, "1");
  await peer.accept("1");
  assert.equal(await peer.publish(), 3);
  await Promise.all(published);
});

Deno.test("the publish queue and the bytes in flight are bounded", async () => {
  await using hub = new ScriptedHub();
  await using recorder = new Recorder(hub.url, { maxQueueBytes: 2_000_000 });
  const { client } = recorder;
  const text = "x".repeat(10_050);
  const published = [];
  for (;;) {
    try {
      published.push(client.events.publish("n", envelope(text)));
    } catch (error) {
      assert(error instanceof BusError);
      assert.match(
        error.message,
        /^cannot publish "n" to ws:.*: the queue is full \(198 events, 199\d{4} bytes unacknowledged\); publish more slowly/,
      );
      break;
    }
  }
  assert.equal(published.length, 198);
  const small = client.events.publish("n", envelope("small"));
  assert.throws(
    () => client.events.publish("n", envelope("x".repeat(2_000_000))),
    /^RefusedEventError: cannot publish "n" to ws:.*: it has 2000\d+ bytes/,
  );
  const peer = await hub.next();
  const frames = [];
  // The client sends 256 KiB of events, and no more until an answer arrives.
  for (let i = 0; i < 25; i++) frames.push(await peer.next());
  recorder.subscribe("a");
  await peer.accept("1");
  await within(recorder.waitUntilSubscribed(), "the filter in force");
  // By now, any further event would have arrived.
  assert.equal(peer.waiting, 0);
  peer.send({ type: "__published", payload: { receipts: [[frames[0].ref, "1", getTime(0)]] } });
  frames.push(await peer.next());
  for (const { ref } of frames.slice(1)) {
    peer.send({ type: "__published", payload: { receipts: [[ref, "1", getTime(0)]] } });
  }
  for (let i = frames.length; i < 199; i++) await peer.publish();
  await Promise.all([...published, small]);
  // The answer makes room for the next events.
  const again = client.events.publish("n", envelope(text));
  await peer.publish("5");
  assert.equal((await again).id, "5");
});

Deno.test("a client drops an event that is too large for the hub and sends the others", async () => {
  await using hub = new ScriptedHub();
  await using recorder = new Recorder(hub.url);
  const { client } = recorder;
  const first = await hub.next();
  // The large event just fits a frame, so it is in no batch.
  const published = ["a", "x".repeat(32_600), "b"].map((payload) => client.events.publish("n", envelope(payload)));
  published[1].catch(() => {});
  await first.next();
  first.close(1009);
  const second = await hub.next();
  assert.equal(await second.publish(), "a");
  assert.equal(await second.publish(), "b");
  await Promise.all([published[0], published[2]]);
  await assert.rejects(published[1], /cannot publish "n" to ws:.*bytes are more than the hub accepts/);
});

Deno.test("a client that is closed sends its queued events first", async () => {
  await using hub = new ScriptedHub();
  await using recorder = new Recorder(hub.url);
  const { client } = recorder;
  recorder.subscribe("n");
  const peer = await hub.next();
  await peer.accept("1");
  await within(recorder.waitUntilSubscribed(), "the filter in force");
  const published = client.events.publish("n", envelope("last"));
  recorder.subscribe("never asked for");
  const settled = recorder.waitUntilSubscribed();
  const closed = client.close();
  assert.throws(() => client.events.publish("n", envelope("later")), /was closed/);
  await assert.rejects(recorder.waitUntilSubscribed(), /was closed/);
  await assert.rejects(settled, /was closed/);
  peer.events(5);
  assert.equal(await peer.publish("2"), "last");
  await published;
  await within(closed, "the end");
  await within(peer.closed, "the end of the connection");
  assert.deepEqual(recorder.told, ["opened"]);
  assert.equal(hub.size, 0);
});

Deno.test("a client that is closed during its backoff connects at once, to send its events", async () => {
  await using hub = new ScriptedHub();
  const recorder = new Recorder(hub.url, { timing: { retryMs: 3_600_000, maxRetryMs: 3_600_000 } });
  await hub.next();
  await recorder.until("opened");
  await recorder.client.connection?.close();
  const published = recorder.client.events.publish("n", envelope("last"));
  const received = hub.next().then((peer) => peer.publish());
  await Promise.all([recorder.client.close(), published]);
  assert.equal(await received, "last");
});

Deno.test("a client that is closed does not wait forever for a silent hub", async () => {
  await using hub = new ScriptedHub();
  const recorder = new Recorder(hub.url, { timing: { drainMs: 20 } });
  const published = recorder.client.events.publish("n", envelope("never acknowledged"));
  const peer = await hub.next();
  await peer.next();
  const closed = recorder.client.close();
  await assert.rejects(published, /was closed; the event may or may not be stored$/);
  await within(closed, "the end");
  // A client without queued events and without a connection closes at once.
  const lost = new Recorder("ws://127.0.0.1:1");
  await lost.until("ended");
  await within(lost.client.close(), "the end");
});

Deno.test("a client that is closed when its next attempt is due does not connect", async () => {
  let attempts = 0;
  /** Number of attempts when the client was closed. */
  const closed = Promise.withResolvers<number>();
  const client = new HubClient({
    name: "the hub",
    canReconnect: true,
    connect() {
      attempts++;
      throw new Error("the hub is away");
    },
  }, { timing: { retryMs: 50 } });
  client.observers.add({
    onDisconnect(_, retryMs = 0) {
      Deno.stat(".").then(() => {
        client.close();
        closed.resolve(attempts);
      });
      // The event loop then finds both the system's answer and the next attempt, in either order.
      for (const end = performance.now() + retryMs + 5; performance.now() < end;);
    },
  });
  const before = await closed.promise;
  await new Promise((resolve) => setTimeout(resolve));
  assert.equal(attempts, before);
});
