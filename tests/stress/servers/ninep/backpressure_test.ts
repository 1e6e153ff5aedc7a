/** Limits of memory: neither a client nor a server can make the other one hold more than it should. */
import assert from "node:assert/strict";
import type { ByteStream } from "../../../../lib/platform/network/byte_stream.ts";
import { MemoryBudget } from "../../../../lib/platform/runtime/memory_budget.ts";
import type { Message } from "../../../../lib/protocols/ninep/message.ts";
import { NinepBus } from "../../../../lib/backends/mod.ts";
import { realTime } from "../../../../lib/platform/time/clock.ts";
import { NinepServer } from "../../../../lib/servers/ninep/server/server.ts";
import { NinepSession } from "../../../../lib/servers/ninep/server/session.ts";
import { EventTree } from "../../../../lib/servers/ninep/tree/event_tree.ts";
import { ClientRecord, Traffic } from "../../../../lib/servers/shared/clients.ts";
import type { Published } from "../../../../mod.ts";
import { encodeMessage } from "../../../servers/ninep/encode_message.ts";
import { event, ScriptedBus } from "../../../servers/ninep/scripted.ts";
import { Conversation, parseMessage, serve } from "../../../servers/ninep/transcript.ts";
import { until } from "../../../support/deadline.ts";

/** A client that sends requests for as long as the server reads. Its socket accepts answers only if `takes` is true. */
class Flood implements ByteStream {
  /** Number of repeated messages that the server has read. */
  turns = 0;
  readonly #opening: Message[];
  readonly #over: (turn: number) => Message;
  readonly #takes: boolean;
  readonly #end = Promise.withResolvers<null>();

  constructor(opening: readonly Message[], over: (turn: number) => Message, takes: boolean) {
    this.#opening = [...opening];
    this.#over = over;
    this.#takes = takes;
  }

  async read(into: Uint8Array): Promise<number | null> {
    // A socket also answers in a later turn of the event loop.
    await new Promise((resolve) => setTimeout(resolve));
    const opening = this.#opening.shift();
    if (opening === undefined && this.turns >= 2000) return await this.#end.promise;
    const frame = encodeMessage(opening ?? this.#over(this.turns++), "9P2000");
    assert(frame.length <= into.length);
    into.set(frame);
    return frame.length;
  }

  write(bytes: Uint8Array): Promise<number> {
    return this.#takes ? Promise.resolve(bytes.length) : new Promise(() => {});
  }

  close(): void {
    this.#end.resolve(null);
  }
}

const opening = (name: string, mode: number): Message[] => [
  parseMessage('Tversion tag NOTAG msize 8192 version "9P2000"'),
  parseMessage('Tattach tag 1 fid 0 afid NOFID uname "" aname ""'),
  parseMessage(`Twalk tag 1 fid 0 newfid 1 wname [${name}]`),
  parseMessage(`Topen tag 1 fid 1 mode ${mode}`),
];

/** Waits until the server no longer reads. */
async function settled(flood: Pick<Flood, "turns">): Promise<number> {
  for (let before = -1; before !== flood.turns;) {
    before = flood.turns;
    for (let turn = 0; turn < 20; turn++) await new Promise((resolve) => setTimeout(resolve));
  }
  return flood.turns;
}

Deno.test("the server stops reading requests of a client that does not read the answers", async () => {
  const bus = new ScriptedBus();
  const server = new NinepServer(new EventTree(bus).root);
  const flood = new Flood(
    opening("", 0),
    (turn) => ({ type: "Tread", tag: turn, fid: 1, offset: 0n, count: 8000 }),
    false,
  );
  const served = server.serve(flood);
  // Minimum bytes of an answer, which has the entries of the directory.
  const answer = 300;
  const turns = await settled(flood);
  // The queued bytes, and those of the blocked write.
  assert(turns <= 2 * 32 * 1024 / answer + 2, `${turns} requests were read`);
  flood.close();
  await server.close();
  await served;
});

Deno.test("the server takes no events from the bus for a client that does not read", async () => {
  const events = Array.from({ length: 2000 }, (_, i) => event(`${i}`, new Uint8Array(7000)));
  const bus = new ScriptedBus([events]);
  const server = new NinepServer(new EventTree(bus).root);
  const flood = new Flood(
    opening('"event"', 2),
    (turn) => ({ type: "Tread", tag: turn, fid: 1, offset: 0n, count: 8000 }),
    false,
  );
  const served = server.serve(flood);
  await settled(flood);
  // The queued bytes, and those of the blocked write.
  assert(bus.taken <= 2 * 32 * 1024 / 7000 + 2, `${bus.taken} events were taken`);
  flood.close();
  await server.close();
  await served;
});

Deno.test("the server stops reading a client that writes faster than the bus publishes", async () => {
  const publishing = Promise.withResolvers<never>();
  publishing.promise.catch(() => {});
  const bus = new ScriptedBus([], () => publishing.promise);
  const server = new NinepServer(new EventTree(bus).root);
  const line = new TextEncoder().encode(`n ${"x".repeat(3900)}\n`);
  const flood = new Flood(
    opening('"pub"', 1),
    (turn) => ({ type: "Twrite", tag: turn, fid: 1, offset: 0n, data: line }),
    true,
  );
  const served = server.serve(flood);
  assert(await settled(flood) <= 4 * 1024 * 1024 / line.length + 2);
  publishing.reject(new Error("enough"));
  flood.close();
  await server.close();
  await served;
});

Deno.test("the server stops reading a client whose writes are short, but many", async () => {
  const publishing = Promise.withResolvers<never>();
  publishing.promise.catch(() => {});
  const bus = new ScriptedBus([], () => publishing.promise);
  const server = new NinepServer(new EventTree(bus).root);
  const data = new TextEncoder().encode("n\n");
  const flood = new Flood(opening('"pub"', 1), (tag) => ({ type: "Twrite", tag, fid: 1, offset: 0n, data }), true);
  const served = server.serve(flood);
  assert(await settled(flood) <= 64 + 2, `${flood.turns} writes were read`);
  publishing.reject(new Error("enough"));
  flood.close();
  await server.close();
  await served;
});

Deno.test("if all clients together have too many unfinished writes, a new client can have only two", async () => {
  const publishing = Promise.withResolvers<never>();
  publishing.promise.catch(() => {});
  const server = new NinepServer(new EventTree(new ScriptedBus([], () => publishing.promise)).root);
  const data = new TextEncoder().encode("n\n");
  const floods = Array.from(
    { length: 70 },
    () => new Flood(opening('"pub"', 1), (tag) => ({ type: "Twrite", tag, fid: 1, offset: 0n, data }), true),
  );
  const served = floods.map((flood) => server.serve(flood));
  const all = {
    get turns() {
      return floods.reduce((sum, { turns }) => sum + turns, 0);
    },
  };
  // Each write counts as 64 KiB, and all may take 64 MiB.
  const most = 64 * 1024 / 64 + 2 * floods.length;
  assert(await settled(all) <= most, `${all.turns} writes were read`);
  publishing.reject(new Error("enough"));
  for (const flood of floods) flood.close();
  await server.close();
  await Promise.all(served);
});

Deno.test("a connection counts until its unfinished writes are done, even if its client has gone", async () => {
  const publishing = Promise.withResolvers<Published>();
  await using served = serve(new ScriptedBus([], () => publishing.promise));
  const conversation = await Conversation.with(served.path);
  for (const message of opening('"pub"', 1)) await conversation.ask(message);
  await conversation.send(parseMessage('Twrite tag 1 fid 1 offset 0 data "n\\n"'));
  conversation[Symbol.dispose]();
  await until("the end of the connection", () => served.server.fids === 0);
  assert.equal(served.server.connections, 1);
  publishing.resolve({ id: "1", time: "" });
  await until("the end of the write", () => served.server.connections === 0);
});

/** Sends some bytes, as many at once as the server takes, and then nothing. */
class Sent implements ByteStream {
  isClosed = false;
  readonly #parts: Uint8Array[];
  readonly #end = Promise.withResolvers<null>();

  constructor(...parts: readonly Uint8Array[]) {
    this.#parts = [...parts];
  }

  read(into: Uint8Array): Promise<number | null> {
    const part = this.#parts.shift();
    if (part === undefined) return this.#end.promise;
    into.set(part.subarray(0, into.length));
    if (part.length > into.length) this.#parts.unshift(part.subarray(into.length));
    return Promise.resolve(Math.min(part.length, into.length));
  }

  write(bytes: Uint8Array): Promise<number> {
    return Promise.resolve(bytes.length);
  }

  close(): void {
    this.isClosed = true;
    this.#end.resolve(null);
  }
}

const encoded = (message: string) => encodeMessage(parseMessage(message), "9P2000");

Deno.test("other clients have a turn while the server answers many requests of one", async () => {
  let received = 0;
  const server = new NinepServer(new EventTree(new ScriptedBus()).root, {
    trace: (_, direction) => received += direction === "<-" ? 1 : 0,
  });
  const requests = 300_000;
  const stat = encoded("Tstat tag 1 fid 0");
  const stats = new Uint8Array(requests * stat.length);
  for (let i = 0; i < requests; i++) stats.set(stat, i * stat.length);
  const stream = new Sent(...opening("", 0).slice(0, 2).map((message) => encodeMessage(message, "9P2000")), stats);
  const served = server.serve(stream);
  await new Promise((resolve) => setTimeout(resolve));
  assert(received < requests, "the server had answered all requests");
  await until("the answers", () => received === requests + 2);
  stream.close();
  await served;
});

Deno.test("if incomplete messages take too much memory, the server closes the connection with the oldest one", async () => {
  const message = encodeMessage(
    { type: "Twrite", tag: 1, fid: 1, offset: 0n, data: new Uint8Array(200_000) },
    "9P2000",
  );
  const log: string[] = [];
  const memory = new MemoryBudget(350_000);
  const connect = (bytes: Uint8Array) => {
    const stream = new Sent(encoded('Tversion tag NOTAG msize 1000000 version "9P2000"'), bytes);
    const session = new NinepSession(stream, {
      client: new ClientRecord(new Traffic("9p")),
      root: new EventTree(new ScriptedBus()).root,
      maxMessageBytes: 1_000_000,
      maxFids: 1,
      messageMemory: memory,
      replyMemory: memory,
      fileMemory: memory,
      stateQuota: { add() {} },
      pendingWrites: { bytes: 0 },
      onCloseError() {},
      onVersion() {},
      onInternalError: (error) => log.push(String(error)),
      onDrop: (reason) => log.push(reason),
    });
    return { stream, ended: session.run() };
  };
  const complete = connect(message);
  const oldest = connect(message.subarray(0, -1));
  await until("the first message", () => memory.bytes === message.length - 1);
  const newest = connect(message.subarray(0, -1));
  await oldest.ended;
  assert.deepEqual([complete, oldest, newest].map(({ stream }) => stream.isClosed), [false, true, false]);
  assert.deepEqual(log, ["the server has no memory left for partly received messages"]);
  for (const { stream, ended } of [complete, newest]) {
    stream.close();
    await ended;
  }
  assert.equal(memory.bytes, 0);
});

Deno.test("if unread replies take too much memory, the server closes the connection with the oldest one", async () => {
  const log: string[] = [];
  const replyMemory = new MemoryBudget(350_000);
  const requests = [
    parseMessage('Tversion tag NOTAG msize 1000000 version "9P2000"'),
    ...opening('"event"', 2).slice(1),
    parseMessage("Tread tag 1 fid 1 offset 0 count 900000"),
  ];
  const connect = () => {
    const stream = new Sent(...requests.map((message) => encodeMessage(message, "9P2000")));
    stream.write = ({ length }) => length < 1000 ? Promise.resolve(length) : new Promise(() => {});
    const session = new NinepSession(stream, {
      client: new ClientRecord(new Traffic("9p")),
      root: new EventTree(new ScriptedBus([[event("1", new Uint8Array(200_000))]])).root,
      maxMessageBytes: 1_000_000,
      maxFids: 2,
      messageMemory: new MemoryBudget(Infinity),
      replyMemory,
      fileMemory: new MemoryBudget(Infinity),
      stateQuota: { add() {} },
      pendingWrites: { bytes: 0 },
      onCloseError() {},
      onVersion() {},
      onInternalError: (error) => log.push(String(error)),
      onDrop: (reason) => log.push(reason),
    });
    return { stream, ended: session.run() };
  };
  const oldest = connect();
  await until("the first reply", () => replyMemory.bytes > 0);
  const newest = connect();
  await oldest.ended;
  assert.equal(newest.stream.isClosed, false);
  assert.deepEqual(log, ["the server has no memory left for replies that clients have not read"]);
  newest.stream.close();
  await newest.ended;
  assert.equal(replyMemory.bytes, 0);
});

Deno.test("fids, filters and requests that wait count for the memory of a connection", async () => {
  const requests = [
    ...opening('"event"', 2),
    parseMessage("Twalk tag 1 fid 0 newfid 2 wname []"),
    parseMessage('Twrite tag 1 fid 1 offset 0 data "a b c"'),
    ...Array.from({ length: 8 }, (_, i) => parseMessage(`Tread tag ${i + 2} fid 1 offset 0 count 100`)),
  ];
  const stream = new Sent(...requests.map((message) => encodeMessage(message, "9P2000")));
  const memory = new MemoryBudget(1000);
  let received = 0;
  const session = new NinepSession(stream, {
    client: new ClientRecord(new Traffic("9p")),
    root: new EventTree(new ScriptedBus()).root,
    maxMessageBytes: 8192,
    maxFids: 10,
    messageMemory: memory,
    replyMemory: memory,
    fileMemory: memory,
    stateQuota: { add() {} },
    pendingWrites: { bytes: 0 },
    trace: (direction) => received += direction === "<-" ? 1 : 0,
    onDrop() {},
    onCloseError() {},
    onVersion() {},
    onInternalError() {},
  });
  const ended = session.run();
  await until("the requests", () => received === requests.length);
  // Three fids, a subscription with three filters, and eight reads.
  assert.equal(session.kilobytes, 3 + (2 + 3) + 8 / 4);
  session.abort("the test has ended");
  assert.equal(session.kilobytes, 0);
  await ended;
});

Deno.test("a NinepBus limits the events that it holds for a subscriber that does not read", async () => {
  const events = Array.from({ length: 2000 }, (_, i) => event(`${i}`, new Uint8Array(10_000)));
  const scripted = new ScriptedBus([events]);
  await using served = serve(scripted);
  await using bus = new NinepBus(`unix:${served.path}`);
  const subscription = bus.subscribe("n");
  await subscription.ready;
  let before = -1;
  await until("the end of the taking", async () => {
    const same = before === scripted.taken;
    before = scripted.taken;
    await new Promise((resolve) => setTimeout(resolve, 50));
    return same && before > 0;
  });
  // 1 MiB, and the events of the reads in flight.
  assert(scripted.taken <= 1024 * 1024 / 10_000 + 20, `${scripted.taken} events were taken`);
  for (let i = 0; i < 2000; i++) assert.equal((await subscription.next()).value?.id, `${i}`);
});

Deno.test("requests that arrive together are answered in one write", async () => {
  // On a busy machine, the requests could take longer than one turn of the event loop.
  using clock = new DisposableStack();
  const { now } = realTime;
  clock.defer(() => realTime.now = now);
  const time = realTime.now();
  realTime.now = () => time;
  const server = new NinepServer(new EventTree(new ScriptedBus()).root);
  const messages = [
    ...opening('"event"', 2),
    ...Array.from({ length: 50 }, (_, tag) => parseMessage(`Tstat tag ${tag} fid 0`)),
  ];
  const request = await new Blob(messages.map((message) => new Uint8Array(encodeMessage(message, "9P2000")))).bytes();
  const writes: Uint8Array[] = [];
  const written = Promise.withResolvers<null>();
  let sent = false;
  await server.serve({
    read: (into) => {
      if (sent) return written.promise;
      sent = true;
      into.set(request);
      return Promise.resolve(request.length);
    },
    write: (bytes) => {
      writes.push(bytes);
      written.resolve(null);
      return Promise.resolve(bytes.length);
    },
    close() {},
  });
  assert.equal(writes.length, 1);
  // Rversion, Rattach, Rwalk, Ropen, and the stats.
  assert.equal(writes[0].length, 19 + 20 + 22 + 24 + 50 * (7 + 2 + 2 + 39 + 4 * 2 + 1 + 3 * 5));
});
