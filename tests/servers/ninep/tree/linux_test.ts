/** The values that a mount of 9P2000.L needs and a transcript cannot show: qids, times, and the numbers of failures. */
import assert from "node:assert/strict";
import { MAX_PAYLOAD_BYTES } from "../../../../lib/core/event/limits.ts";
import { Errno } from "../../../../lib/protocols/ninep/error.ts";
import { MemoryBus, type RawBus } from "../../../../lib/backends/mod.ts";
import { BusError } from "../../../../mod.ts";
import { needsLinux } from "../../../support/linux.ts";
import { Conversation, parseMessage, serve } from "../transcript.ts";

/** Connects to a new server, and opens `pub.json` as fid 1. */
async function converse(bus: "directory" | RawBus) {
  const stack = new AsyncDisposableStack();
  const conversation = stack.use(await Conversation.with(stack.use(serve(bus)).path));
  const ask = (line: string) => conversation.ask(parseMessage(line));
  await ask('Tversion tag NOTAG msize 1048576 version "9P2000.L"');
  await ask('Tattach tag 1 fid 0 afid NOFID uname "" aname ""');
  await ask('Twalk tag 1 fid 0 newfid 1 wname ["pub.json"]');
  await ask("Tlopen tag 1 fid 1 flags 1");
  const write = (text: string) =>
    conversation.ask({ type: "Twrite", tag: 1, fid: 1, offset: 0n, data: new TextEncoder().encode(text) });
  const attributes = async (fid: number) => {
    const reply = await ask(`Tgetattr tag 1 fid ${fid}`);
    assert(reply?.type === "Rgetattr");
    return reply;
  };
  return { ask, write, attributes, [Symbol.asyncDispose]: () => stack.disposeAsync() };
}

Deno.test("the fid of a topic follows its last event until it is opened", async () => {
  await using client = await converse("directory");
  const { ask, attributes } = client;
  const publish = (payload: string, time: string) =>
    client.write(`${JSON.stringify({ topic: "door", payload, time })}\n`);
  await publish("open", "2026-01-02T03:04:05.000000001Z");
  await ask('Twalk tag 1 fid 0 newfid 2 wname ["topics" "door"]');
  const first = await attributes(2);
  assert.deepEqual([first.size, first.mtime_sec, first.mtime_nsec], [4n, 1767323045n, 1n]);

  await publish("closed", "2026-01-02T03:04:05.25Z");
  const second = await attributes(2);
  assert.deepEqual([second.size, second.mtime_sec, second.mtime_nsec], [6n, 1767323045n, 250_000_000n]);
  assert.notEqual(second.qid.path, first.qid.path);
  assert.deepEqual(await ask("Tlopen tag 1 fid 2 flags 0"), {
    type: "Rlopen",
    tag: 1,
    qid: second.qid,
    iounit: 1048552,
  });

  await publish("unlocked", "2026-01-02T03:04:06Z");
  assert.deepEqual(await attributes(2), second);
  assert.deepEqual(await ask("Tread tag 1 fid 2 offset 0 count 100"), {
    type: "Rread",
    tag: 1,
    data: new TextEncoder().encode("closed"),
  });
});

Deno.test("a write gets EFBIG when its payload is too long", async () => {
  await using client = await converse("directory");
  await client.write('{"topic":"long","payload":"');
  const piece = "x".repeat(1_000_000);
  for (let bytes = 0; bytes <= MAX_PAYLOAD_BYTES; bytes += piece.length) await client.write(piece);
  assert.deepEqual(await client.write('"}\n'), { type: "Rlerror", tag: 1, ecode: Errno.EFBIG });
});

Deno.test(needsLinux("/dev/full", "a write gets ENOSPC when the disk of the bus is full"), async () => {
  const cause = await Deno.writeTextFile("/dev/full", "x").catch((error) => error);
  const bus = new MemoryBus();
  bus.publish = () => Promise.reject(new BusError("failed", "cannot publish", { cause }));
  await using client = await converse(bus);
  assert.deepEqual(await client.write('{"topic":"a","payload":1}\n'), { type: "Rlerror", tag: 1, ecode: Errno.ENOSPC });
});
