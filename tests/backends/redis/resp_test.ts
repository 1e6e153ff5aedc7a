/** The protocol of Redis: commands as bytes, and replies from bytes. */
import assert from "node:assert/strict";
import { CommandBuffer, RedisError, type Reply, ReplyParser } from "../../../lib/backends/redis/resp.ts";

const utf8 = new TextEncoder();

/** Replaces bytes by text, so that replies can be compared. */
function readable(reply: Reply): unknown {
  if (Array.isArray(reply)) return reply.map(readable);
  if (reply instanceof RedisError) return { error: reply.message };
  return reply instanceof Uint8Array ? { bytes: new TextDecoder().decode(reply) } : reply;
}

Deno.test("a reply is parsed from chunks of any length", () => {
  const stream = utf8.encode(
    "+OK\r\n:-12\r\n$5\r\na\r\nbc\r\n$-1\r\n*-1\r\n*0\r\n-ERR no\r\n*2\r\n*2\r\n$0\r\n\r\n:7\r\n$3\r\n€\r\n",
  );
  const expected = [
    ...["OK", -12, { bytes: "a\r\nbc" }, null, null, [], { error: "ERR no" }],
    [[{ bytes: "" }, 7], { bytes: "€" }],
  ];
  for (let size = 1; size <= stream.length; size++) {
    const replies: unknown[] = [];
    const parser = new ReplyParser((reply) => replies.push(readable(reply)));
    for (let at = 0; at < stream.length; at += size) parser.read(stream.slice(at, at + size));
    assert.deepEqual(replies, expected, `chunks of ${size} bytes`);
  }
});

Deno.test("a server with another protocol is refused", () => {
  assert.throws(
    () => new ReplyParser(() => {}).read(utf8.encode("HTTP/1.1 400 Bad Request\r\n")),
    /not a Redis server/,
  );
});

Deno.test("a command has the length of each argument in bytes", () => {
  const commands = new CommandBuffer();
  const long = "é".repeat(40_000);
  commands.add(["GET", "a€", 12, Uint8Array.of(13, 10), long]);
  const sent = new TextDecoder().decode(commands.take());
  assert.equal(sent, `*5\r\n$3\r\nGET\r\n$4\r\na€\r\n$2\r\n12\r\n$2\r\n\r\n\r\n$80000\r\n${long}\r\n`);
  assert.equal(commands.length, 0);
});
