/** The queue of one client: which frames it passes to the socket, and when. */
import assert from "node:assert/strict";
import { RawEvent, TEXT_MARK } from "../../../../lib/core/event/event.ts";
import { RETAIN_HEADER } from "../../../../lib/core/event/headers.ts";
import { WriteBudget } from "../../../../lib/platform/runtime/memory_budget.ts";
import {
  BatchCache,
  createFrame,
  createFrameList,
  DeliveryGroup,
  FrameCache,
} from "../../../../lib/servers/hub/delivery/frames.ts";
import { BacklogBudget, SendQueue } from "../../../../lib/servers/hub/delivery/send_queue.ts";
import { secondsLater } from "../../../support/clock.ts";
import { ManualSocket } from "../manual_socket.ts";

function createQueue(socket: ManualSocket, batches?: BatchCache, unread = new BacklogBudget(0)): SendQueue {
  const queue = new SendQueue(socket.adapter, {
    writeBudget: new WriteBudget(),
    backlogBudget: unread,
    onStall: assert.fail,
  });
  if (batches !== undefined) queue.useBatches(batches);
  return queue;
}

Deno.test("a socket holds at most 64 KiB unsent", () => {
  const socket = new ManualSocket();
  const queue = createQueue(socket);
  for (const letter of "abc") queue.push(createFrame(letter.repeat(30_000)));
  assert.deepEqual([queue.bytes, queue.estimatedWrites], [90_000, 3]);
  assert.equal(queue.flush(), false);
  assert.deepEqual([socket.frames.length, queue.bytes, queue.estimatedWrites, queue.sentBytes], [2, 30_000, 1, 0]);

  socket.release(20_000);
  assert.equal(queue.flush(), false);
  assert.deepEqual([socket.frames.length, queue.sentBytes], [2, 20_000]);

  socket.release(10_000);
  assert.equal(queue.flush(), true);
  assert.deepEqual(socket.frames.map((text) => text[0]), ["a", "b", "c"]);
  assert.deepEqual([queue.bytes, queue.sentBytes], [0, 30_000]);
});

Deno.test("a frame longer than 64 KiB goes to a socket that holds nothing", () => {
  const socket = new ManualSocket();
  const queue = createQueue(socket);
  queue.push(createFrame("a"));
  queue.push(createFrame("b".repeat(100_000)));
  assert.equal(queue.flush(), false);
  assert.deepEqual(socket.frames, ["a"]);
  socket.release(1);
  assert.equal(queue.flush(), true);
  assert.equal(socket.frames.length, 2);
});

Deno.test("a client that accepts batches receives as many lines in a frame as the socket may hold", () => {
  const socket = new ManualSocket();
  const queue = createQueue(socket, new BatchCache());
  for (const letter of "abc") queue.push(createFrame(letter.repeat(30_000)));
  assert.equal(queue.estimatedWrites, 1);
  assert.equal(queue.flush(), false);
  assert.deepEqual(socket.frames, [`${"a".repeat(30_000)}\n${"b".repeat(30_000)}`]);
  socket.release(60_001);
  queue.push(createFrame("d"));
  assert.equal(queue.flush(), true);
  assert.deepEqual(socket.frames[1], `${"c".repeat(30_000)}\nd`);
});

Deno.test("a batch stays whole when the socket has already sent the bytes before it", () => {
  const socket = new ManualSocket();
  const queue = createQueue(socket, new BatchCache());
  queue.push(createFrame("a".repeat(40_000)));
  queue.flush();
  socket.release(40_000);
  for (const letter of "bc") queue.push(createFrame(letter.repeat(20_000)));
  queue.flush();
  assert.deepEqual(socket.frames.map(({ length }) => length), [40_000, 40_001]);
});

Deno.test("queues that share a list of frames do not change it", () => {
  const [first, second] = [new ManualSocket(), new ManualSocket()];
  const batches = new BatchCache();
  const queues = [createQueue(first, batches), createQueue(second, batches)];
  const shared = createFrameList([createFrame("é"), createFrame("b")]);
  assert.equal(shared.bytes, 3);
  for (const queue of queues) queue.pushAll(shared);
  queues[0].push(createFrame("only the first"));
  queues[1].pushAll(shared);
  for (const queue of queues) queue.flush();
  assert.deepEqual([first.frames, second.frames], [["é\nb\nonly the first"], ["é\nb\né\nb"]]);
  assert.equal(shared.list.length, 2);
});

Deno.test("a client gets no cached batch that differs from its own in any frame", () => {
  const frames = new Map(Array.from("abc", (text) => [text, createFrame(text)]));
  const batches = new BatchCache();
  for (const texts of ["ab", "abc", "ab", "ac", "bc"]) {
    const { text } = batches.join(Array.from(texts, (text) => frames.get(text) ?? assert.fail()));
    assert.equal(text, [...texts].join("\n"));
  }
});

Deno.test("there is room for stored events when the socket holds no more than its share", async () => {
  const socket = new ManualSocket();
  const queue = createQueue(socket);
  assert.equal(queue.waitForCapacity(), undefined);
  queue.push(createFrame("a".repeat(100_000)));
  const room = queue.waitForCapacity();
  assert(room !== undefined);
  // The queue is empty, but the socket holds too much.
  assert.deepEqual([queue.flush(), queue.bytes], [false, 0]);
  socket.release(34_464);
  assert.equal(queue.flush(), true);
  await room;
  assert.equal(queue.waitForCapacity(), undefined);
});

Deno.test("a closed queue drops its frames and keeps no replay waiting", async () => {
  const socket = new ManualSocket();
  const queue = createQueue(socket);
  for (let i = 0; i < 3; i++) queue.push(createFrame("a".repeat(60_000)));
  const room = queue.waitForCapacity();
  queue.close();
  await room;
  assert.deepEqual([queue.bytes, queue.flush(), socket.frames], [0, true, []]);
});

Deno.test("a frame takes its memory once while slow clients wait for it, and none for a fast client", () => {
  const unread = new BacklogBudget(0);
  const sockets = Array.from({ length: 3 }, () => new ManualSocket());
  const queues = sockets.map((socket) => createQueue(socket, undefined, unread));
  const shared = createFrameList(["a", "b", "c"].map((letter) => createFrame(letter.repeat(30_000))));
  for (const queue of queues) queue.pushAll(shared);
  assert.equal(unread.bytes, 0);
  for (const queue of queues) queue.flush();
  // The sockets have the first two frames.
  assert.equal(unread.bytes, 30_100);
  queues[0].push(createFrame("d".repeat(60_000)));
  assert.equal(unread.bytes, 90_200);
  assert.deepEqual(queues.map(({ bufferedBytes }) => Math.round(bufferedBytes)), [70_133, 10_033, 10_033]);
  queues[0].close();
  assert.equal(unread.bytes, 30_100);
  for (const [i, queue] of queues.entries()) {
    sockets[i].release(60_000);
    assert.equal(queue.flush(), true);
  }
  assert.equal(unread.bytes, 0);
});

Deno.test("the limit of all queues holds for any number of slow clients", () => {
  const backlogBudget = new BacklogBudget(100_000);
  const queues = Array.from({ length: 20 }, () => {
    const queue = createQueue(new ManualSocket(), undefined, backlogBudget);
    queue.evict = () => queue.close();
    for (const letter of "ab") queue.push(createFrame(letter.repeat(40_000)));
    queue.flush();
    return queue;
  });
  backlogBudget.enforceLimit(queues);
  assert(backlogBudget.bytes <= 100_000, `${backlogBudget.bytes} bytes`);
});

Deno.test("many replays to slow clients wait before they reach the limit of all queues", () => {
  const backlogBudget = new BacklogBudget(1_000_000);
  for (let client = 0; client < 200; client++) {
    const queue = createQueue(new ManualSocket(), undefined, backlogBudget);
    queue.push(createFrame("a".repeat(60_000)));
    queue.flush();
    while (queue.waitForCapacity() === undefined) queue.push(createFrame("b".repeat(1000)));
    queue.flush();
  }
  assert(backlogBudget.bytes <= 1_000_000, `${backlogBudget.bytes} bytes`);
});

Deno.test("many sockets share 8 MiB, and each may hold 24 KiB at least", () => {
  const writeBudget = new WriteBudget();
  const shares = [1, 128, 256, 10_000].map((sockets) => {
    writeBudget.divideAmong(sockets);
    return writeBudget.bytes;
  });
  assert.deepEqual(shares, [65_536, 65_536, 32_768, 24_576]);
});

Deno.test("a queue writes no expired event, and a notice in its place only for a client that knows positions", () => {
  const socket = new ManualSocket();
  const queue = createQueue(socket);
  const time = new Date().toISOString();
  for (const [topic, ttl] of [["short", "1000000"], ["long", "3000000"]]) {
    const event = new RawEvent({ id: topic, time, topic, payload: new Uint8Array(), headers: { "ttl-ms": ttl } });
    for (const level of ["none", "position"] as const) queue.push(new FrameCache().event(event).frame(level, "p"));
  }
  using _ = secondsLater(2000);
  assert.equal(queue.flush(), true);
  const [notice, basic, { expires_in_ms: remainingMs }] = socket.frames.map((text) => JSON.parse(text));
  assert.deepEqual(notice, { type: "__expired", id: "short", payload: null, at: "short", time, position: "p" });
  assert.deepEqual(basic, { type: "long", id: "", payload: "", headers: { "ttl-ms": "3000000" } });
  assert(remainingMs > 0 && remainingMs <= 1_000_000, `${remainingMs} ms`);
});

Deno.test("a queue sends nothing for frames that have all expired, and goes on with the next one", () => {
  const socket = new ManualSocket();
  const queue = createQueue(socket, new BatchCache());
  queue.push({ ...createFrame("expired"), refresh: () => undefined });
  assert.equal(queue.flush(), true);
  queue.push(createFrame("next"));
  queue.flush();
  assert.deepEqual(socket.frames, ["next"]);
});

Deno.test("the frames of an event have the requested fields, and count their bytes of UTF-8", () => {
  const parts = { id: "1", time: "2026-05-08T12:34:56.123456789Z", topic: "grün", via: ["0".repeat(32)] };
  const encoded = new FrameCache().event(new RawEvent({ ...parts, payload: new TextEncoder().encode("é") }));
  const frames = (["none", "position", "via"] as const).map((level) => encoded.frame(level, "p", "ä"));
  assert.deepEqual(frames.map(({ text }) => ["position" in JSON.parse(text), "via" in JSON.parse(text)]), [
    [false, false],
    [true, false],
    [true, true],
  ]);
  for (const { text, bytes } of [...frames, new BatchCache().join(frames)]) {
    assert.equal(bytes, new TextEncoder().encode(text).length, text);
  }
});

Deno.test("a queue reports the time of its oldest unsent event, also behind a control message", () => {
  const queue = createQueue(new ManualSocket());
  for (const time of ["sent", undefined, "unsent", "later"]) queue.push(createFrame("a".repeat(40_000), time));
  queue.flush();
  assert.equal(queue.findUnsentTime(), "unsent");
});

Deno.test("a queue counts against the limit of all queues only while its client is slow", () => {
  const [socket, unread] = [new ManualSocket(), new BacklogBudget(0)];
  const queue = createQueue(socket, undefined, unread);
  const pushTwo = () => queue.pushAll(createFrameList(["a", "b"].map((letter) => createFrame(letter.repeat(40_000)))));
  pushTwo();
  queue.flush();
  pushTwo();
  queue.flush();
  assert.deepEqual([queue.bufferedBytes, unread.bytes], [120_300, 120_300]);
  while (!queue.flush()) socket.release(40_000);
  pushTwo();
  assert.deepEqual([queue.bufferedBytes, unread.bytes], [0, 0]);
  assert.deepEqual(socket.frames.map((text) => text[0]), ["a", "b", "a", "b"]);
});

Deno.test("clients that share a cache of batches each receive their own frames", () => {
  const batches = new BatchCache();
  const [a, b, c] = ["a", "b", "c"].map((text) => createFrame(text));
  const shared = [a, b];
  for (const frames of [shared, shared, [a, b], [a, b, c], [a, c, b], [a, c]]) {
    const socket = new ManualSocket();
    const queue = createQueue(socket, batches);
    queue.pushAll(createFrameList(frames));
    queue.flush();
    assert.deepEqual(socket.frames, [frames.map(({ text }) => text).join("\n")]);
  }
});

Deno.test("the notice of an expired event says that it was retained", () => {
  const socket = new ManualSocket();
  const queue = createQueue(socket);
  const headers = { "ttl-ms": "1", [RETAIN_HEADER]: "true" };
  const event = new RawEvent({ id: "1", time: "2020-01-01T00:00:00Z", topic: "n", payload: new Uint8Array(), headers });
  queue.push(new FrameCache().event(event).frame("position", "p"));
  queue.flush();
  const { type, headers: received } = JSON.parse(socket.frames[0]);
  assert.deepEqual([type, received], ["__expired", { [RETAIN_HEADER]: "true" }]);
});

Deno.test("a basic client receives the headers of a text that is marked without need", () => {
  const parts = { id: "1", time: "2020-01-01T00:00:00Z", topic: "n", headers: { "content-type": TEXT_MARK } };
  const encoded = new FrameCache().event(new RawEvent({ ...parts, payload: new TextEncoder().encode("plain") }));
  assert.deepEqual(JSON.parse(encoded.frame("none").text).headers, parts.headers);
});

Deno.test("an event does not get the cached frame of another one with its id", () => {
  const cache = new FrameCache();
  for (const topic of ["first", "second"]) {
    const event = new RawEvent({ id: "1", time: "2020-01-01T00:00:00Z", topic, payload: new Uint8Array() });
    assert.equal(JSON.parse(cache.event(event).frame("none").text).type, topic);
  }
});

Deno.test("clients that receive the same events each get the metadata that they have asked for", () => {
  const event = new RawEvent({ id: "1", time: "2020-01-01T00:00:00Z", topic: "n", payload: new Uint8Array() });
  const group = new DeliveryGroup("n");
  group.events.push({ encoded: new FrameCache().event(event), position: "p" });
  const texts = (["none", "position", "none"] as const).map((level) => group.frames(level).list[0].text);
  assert.deepEqual(texts.map((text) => JSON.parse(text).position), [undefined, "p", undefined]);
});
