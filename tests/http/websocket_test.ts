/** The server's end of a WebSocket, over a simulated connection. */
import assert from "node:assert/strict";
import fc from "fast-check";
import { FrameError, Opcode, TextFrames } from "../../lib/http/frame.ts";
import { MessageBuffer } from "../../lib/http/message.ts";
import { ServerWebSocket } from "../../lib/http/websocket.ts";
import { Queue } from "../../lib/internal/async/queue.ts";
import { concatenated } from "../../lib/internal/bytes.ts";
import { MemoryBudget, SendBufferBudget } from "../../lib/internal/memory.ts";
import { type DuplexStream, Input } from "../../lib/internal/network/input.ts";
import { until } from "../support/deadline.ts";
import { encodeFrame, OPCODE, type SentFrame } from "../hub/raw_websocket.ts";

/** A connection to which the test adds bytes to read, and which keeps the written ones. */
class ScriptedConnection implements DuplexStream {
  readonly writes: Uint8Array[] = [];
  /** The number of bytes that a write accepts. */
  room = Infinity;
  isClosed = false;
  readonly #unread = new Queue<Uint8Array>();
  #wake = Promise.withResolvers<void>();

  give(...frames: readonly SentFrame[]): void {
    this.#unread.push(concatenated(frames.map(encodeFrame)));
    this.#wake.resolve();
  }

  async read(into: Uint8Array): Promise<number | null> {
    while (this.#unread.size === 0 && !this.isClosed) {
      await this.#wake.promise;
      this.#wake = Promise.withResolvers();
    }
    const bytes = this.#unread.shift();
    if (bytes === undefined) return null;
    const piece = bytes.subarray(0, into.length);
    into.set(piece);
    if (piece.length < bytes.length) this.#unread.push(bytes.subarray(piece.length));
    return piece.length;
  }

  async write(bytes: Uint8Array): Promise<number> {
    if (this.room === 0) await new Promise<void>((_, reject) => this.stopWriting = reject);
    const count = Math.min(this.room, bytes.length);
    this.writes.push(bytes.slice(0, count));
    return await Promise.resolve(count);
  }

  stopWriting: (error: Error) => void = () => {};

  closeWrite(): Promise<void> {
    return Promise.resolve();
  }

  close(): void {
    this.isClosed = true;
    this.stopWriting(new Error("closed"));
    this.#wake.resolve();
  }

  /** The texts of the frames that were written, all of which are short. */
  get texts(): string[] {
    const texts = [];
    for (let bytes = concatenated([...this.writes, new Uint8Array(0)]); bytes.length > 0;) {
      texts.push(new TextDecoder().decode(bytes.subarray(2, 2 + bytes[1])));
      bytes = bytes.subarray(2 + bytes[1]);
    }
    return texts;
  }
}

/** Returns an open socket and the messages that it has received. */
function open({ maxMessageBytes = 1000, memory = new MemoryBudget(1e9) } = {}) {
  const wire = new ScriptedConnection();
  const socket = new ServerWebSocket({ maxMessageBytes, memory, unread: new SendBufferBudget(1e9), idleMs: 30_000 });
  const received: unknown[] = [];
  socket.addEventListener("message", ({ data }) => received.push(data));
  const closed = new Promise<void>((resolve) => socket.addEventListener("close", () => resolve()));
  const ended = socket.run(wire, new Input(wire));
  return { wire, socket, received, closed, ended };
}

Deno.test("messages sent in one turn leave in one write, and later writes send the remaining bytes", async () => {
  const { wire, socket, ended } = open();
  wire.room = 7;
  const texts = Array.from({ length: 20 }, (_, i) => `text ${i}`);
  for (const text of texts) socket.send(text);
  assert.equal(socket.bufferedAmount, texts.reduce((sum, { length }) => sum + 2 + length, 0));
  wire.room = Infinity;
  socket.send("last");
  await new Promise((resolve) => setTimeout(resolve));
  assert.equal(wire.writes.length, 1);
  assert.deepEqual(wire.texts, [...texts, "last"]);
  assert.equal(socket.bufferedAmount, 0);
  wire.room = 1;
  socket.send("bit by bit");
  await new Promise((resolve) => setTimeout(resolve));
  assert.deepEqual(wire.texts, [...texts, "last", "bit by bit"]);
  wire.close();
  await ended;
});

Deno.test("sockets that send the same list of messages each send all of them, in one write", async () => {
  const opened = Array.from({ length: 4 }, () => open());
  // This one writes in pieces, and must not change the frames that it shares with the others.
  opened[2].wire.room = 3;
  const lists = [["a", "b"], ["é"], ["a", "c", "d"]].map((texts) => texts.map((text) => ({ text })));
  for (const list of lists) {
    for (const { socket } of opened) socket.sendAll(list);
    await new Promise((resolve) => setTimeout(resolve));
  }
  for (const { wire, socket, ended } of opened) {
    assert.deepEqual(wire.texts, ["a", "b", "é", "a", "c", "d"]);
    assert.equal(wire.writes.length, wire.room === 3 ? 7 : 3);
    assert.equal(socket.bufferedAmount, 0);
    wire.close();
    await ended;
    socket.sendAll(lists[0]);
    assert.equal(socket.bufferedAmount, 0);
  }
});

Deno.test("a long message is encoded once for all sockets, also if others come in between", () => {
  const frames = new TextFrames();
  const [long, other] = ["a", "b"].map((letter) => ({ text: letter.repeat(2_000_000) }));
  const frame = frames.frame(long);
  frames.frame(other);
  assert(frames.frame(long) === frame);
});

Deno.test("a message is received whole, however it is fragmented", async () => {
  await fc.assert(
    fc.asyncProperty(
      fc.array(fc.array(fc.string({ unit: "binary", maxLength: 200 }), { minLength: 1, maxLength: 5 })),
      async (messages) => {
        const { wire, received, closed, ended } = open({ maxMessageBytes: 10_000 });
        for (const pieces of messages) {
          wire.give(...pieces.map((payload, i): SentFrame => ({
            opcode: i === 0 ? OPCODE.text : OPCODE.continuation,
            fin: i === pieces.length - 1,
            payload,
          })));
        }
        wire.give({ opcode: OPCODE.close });
        await closed;
        await ended;
        assert.deepEqual(received, messages.map((pieces) => pieces.join("")));
      },
    ),
    { numRuns: 50 },
  );
});

Deno.test("while the listener is busy, the next messages stay with the client, and it does not count as silent", async () => {
  const { wire, socket, received, ended } = open();
  const work = Promise.withResolvers<void>();
  socket.busy = () => received.length === 1 ? work.promise : undefined;
  const next = new Promise<void>((resolve) => {
    socket.addEventListener("message", () => received.length === 3 && resolve());
  });
  wire.give(...["a", "b", "c"].map((payload) => ({ opcode: OPCODE.text, payload })));
  await until("the first message", () => received.length > 0);
  assert.deepEqual(received, ["a"]);
  socket.check(performance.now() + 60_000);
  assert.equal(wire.isClosed, false);
  work.resolve();
  await next;
  assert.deepEqual(received, ["a", "b", "c"]);
  socket.terminate();
  await ended;
});

Deno.test("a message that is too large is shortened, and the hub sees that it was too large", () => {
  fc.assert(
    fc.property(fc.integer({ min: 1, max: 300 }), fc.array(fc.uint8Array({ maxLength: 200 })), (max, pieces) => {
      const memory = new MemoryBudget(1e9);
      const message = new MessageBuffer(max, memory);
      message.begin(Opcode.binary, 0);
      for (const piece of pieces) message.add(piece);
      const all = concatenated([...pieces, new Uint8Array(0)]);
      const data = new Uint8Array(message.end() as ArrayBuffer);
      assert.equal(memory.bytes, 0);
      if (all.length <= max) return assert.deepEqual(data, all);
      const tail = Math.min(100, max + 1);
      assert.equal(data.length, max + 1);
      assert.deepEqual(data.subarray(-tail), all.subarray(-tail));
      assert.deepEqual(data.subarray(0, -tail), all.subarray(0, max + 1 - tail));
    }),
  );
});

Deno.test("the oldest incomplete message makes room for the next, and its connection closes", async () => {
  const memory = new MemoryBudget(1500);
  const begun = { opcode: OPCODE.text, fin: false, payload: "x".repeat(1000) };
  const first = open({ memory });
  first.wire.give(begun);
  await until("the first message", () => memory.bytes === 1000);
  const second = open({ memory });
  second.wire.give(begun);
  await until("the end of the first connection", () => first.wire.writes.length > 0);
  assert.deepEqual([...first.wire.writes[0].subarray(2, 4)], [1013 >> 8, 1013 & 255]);
  assert.equal(memory.bytes, 1000);
  second.wire.give({ opcode: OPCODE.continuation, payload: "" }, { opcode: OPCODE.close });
  await second.ended;
  assert.deepEqual(second.received, [begun.payload]);
  assert.equal(memory.bytes, 0);
  first.socket.terminate();
  await first.ended;
});

Deno.test("a message that exceeds the memory for all connections is refused", () => {
  const memory = new MemoryBudget(500);
  const message = new MessageBuffer(1000, memory);
  message.begin(Opcode.text, 600);
  assert.throws(() => message.add(new Uint8Array(600)), FrameError);
  message.clear();
  assert.equal(memory.bytes, 0);
});

Deno.test("a socket closes when its peer reads nothing, answers no ping, or does not finish a message", async () => {
  const now = performance.now();
  const check = async (scene: ReturnType<typeof open>, afterMs: number) => {
    scene.socket.check(now + afterMs);
    const isClosed = scene.wire.isClosed;
    if (isClosed) await scene.ended;
    return isClosed;
  };
  const silent = open();
  assert.equal(await check(silent, 16_000), false);
  await new Promise((resolve) => setTimeout(resolve));
  assert.deepEqual(silent.wire.texts, [""]);
  assert.equal(await check(silent, 31_000), true);

  const closing = open();
  closing.socket.close(1001, "bye");
  await new Promise((resolve) => setTimeout(resolve));
  assert.equal(await check(closing, 500), false);
  assert.equal(await check(closing, 5000), true);

  const stuck = open();
  stuck.wire.room = 0;
  stuck.socket.send("x");
  stuck.socket.close(1001, "bye");
  await new Promise((resolve) => setTimeout(resolve));
  assert.equal(await check(stuck, 5000), false);
  assert.equal(await check(stuck, 12_000), true);
  assert.equal(stuck.socket.bufferedAmount, 0);

  const unfinished = open();
  unfinished.wire.give({ opcode: OPCODE.text, fin: false, payload: "x".repeat(900) });
  await new Promise((resolve) => setTimeout(resolve));
  assert.equal(await check(unfinished, 9000), false);
  assert.equal(await check(unfinished, 12_000), true);
});
