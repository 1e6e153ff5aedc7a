import assert from "node:assert/strict";
import * as fc from "fast-check";
import { decodeMessage, decodeStats, encodeStat } from "../../../lib/protocols/ninep/codec.ts";
import { formatMessage } from "../../../lib/protocols/ninep/format.ts";
import { type Dialect, FrameError, MESSAGES } from "../../../lib/protocols/ninep/message.ts";
import { anyMessage } from "../../servers/ninep/arbitrary.ts";
import { encodeMessage } from "../../servers/ninep/encode_message.ts";

const DIALECTS: readonly Dialect[] = ["9P2000", "9P2000.u", "9P2000.L"];

/** Joins the parts of a message, as the manual describes them: bytes and text. */
function bytes(...parts: readonly (number | string | readonly number[])[]): Uint8Array {
  return Uint8Array.from(
    parts.flatMap((part) => typeof part === "string" ? [...new TextEncoder().encode(part)] : part),
  );
}

Deno.test("messages have the bytes of the manual", () => {
  assert.deepEqual(
    encodeMessage({ type: "Tversion", tag: 0xffff, msize: 8192, version: "9P2000" }, "9P2000"),
    bytes([19, 0, 0, 0], 100, [0xff, 0xff], [0, 32, 0, 0], [6, 0], "9P2000"),
  );
  assert.deepEqual(
    encodeMessage({ type: "Twalk", tag: 1, fid: 2, newfid: 3, wname: ["a", "bc"] }, "9P2000"),
    bytes([24, 0, 0, 0], 110, [1, 0], [2, 0, 0, 0], [3, 0, 0, 0], [2, 0], [1, 0], "a", [2, 0], "bc"),
  );
  assert.deepEqual(
    encodeMessage({ type: "Rerror", tag: 1, ename: "no", errno: 2 }, "9P2000.u"),
    bytes([15, 0, 0, 0], 107, [1, 0], [2, 0], "no", [2, 0, 0, 0]),
  );
  assert.deepEqual(
    encodeMessage({ type: "Rerror", tag: 1, ename: "no", errno: 2 }, "9P2000"),
    bytes([11, 0, 0, 0], 107, [1, 0], [2, 0], "no"),
  );
  const qid = { type: 0x80, version: 1, path: 2n };
  assert.deepEqual(
    encodeMessage({ type: "Rattach", tag: 1, qid }, "9P2000"),
    bytes([20, 0, 0, 0], 105, [1, 0], 0x80, [1, 0, 0, 0], [2, 0, 0, 0, 0, 0, 0, 0]),
  );
});

Deno.test("messages of 9P2000.L have the bytes of its description", () => {
  assert.deepEqual(
    encodeMessage({ type: "Rlerror", tag: 1, ecode: 2 }, "9P2000.L"),
    bytes([11, 0, 0, 0], 7, [1, 0], [2, 0, 0, 0]),
  );
  assert.deepEqual(
    encodeMessage({ type: "Tauth", tag: 1, afid: 2, uname: "", aname: "a", n_uname: 3 }, "9P2000.L"),
    bytes([20, 0, 0, 0], 102, [1, 0], [2, 0, 0, 0], [0, 0], [1, 0], "a", [3, 0, 0, 0]),
  );
});

Deno.test("a stat has two lengths in a message, and one in a directory", () => {
  const stat = {
    type: 0,
    dev: 0,
    qid: { type: 0, version: 0, path: 1n },
    mode: 0o644,
    atime: 1,
    mtime: 2,
    length: 3n,
    name: "n",
    uid: "u",
    gid: "g",
    muid: "m",
  };
  const entry = encodeStat(stat, "9P2000");
  assert.equal(entry.length, 2 + 39 + 4 * 3);
  assert.deepEqual([entry[0], entry[1]], [entry.length - 2, 0]);
  const message = encodeMessage({ type: "Rstat", tag: 1, stat }, "9P2000");
  assert.deepEqual([message[7], message[8]], [entry.length, 0]);
  assert.deepEqual(message.subarray(9), entry);
  assert.deepEqual(decodeStats(new Uint8Array([...entry, ...entry]), "9P2000"), [stat, stat]);
  assert.throws(() => decodeStats(entry.subarray(1), "9P2000"), FrameError);
});

Deno.test("the table has 66 messages, and an R for every T", () => {
  const names = Object.keys(MESSAGES);
  assert.equal(names.length, 66);
  for (const name of names) {
    if (name.startsWith("T")) assert(names.includes(`R${name.slice(1)}`), name);
  }
});

for (const dialect of DIALECTS) {
  Deno.test(`decoding reverses encoding: ${dialect}`, async () => {
    await fc.assert(
      fc.property(anyMessage(dialect), (message) => {
        const frame = encodeMessage(message, dialect);
        assert.deepEqual(decodeMessage(frame, dialect), message);
        assert(formatMessage(message).startsWith(`${message.type} tag ${message.tag}`));
      }),
      { numRuns: 3000 },
    );
  });

  Deno.test(`the decoder refuses a message that was cut or has a further byte: ${dialect}`, async () => {
    await fc.assert(
      fc.property(anyMessage(dialect), fc.nat(), (message, at) => {
        const frame = encodeMessage(message, dialect);
        const longer = new Uint8Array(frame.length + 1);
        longer.set(frame);
        // Correct the size, so that the decoder has to find the mistake in the fields.
        for (const changed of [frame.slice(0, Math.max(7, at % frame.length)), longer]) {
          if (changed.length === frame.length) continue;
          // Its last field is optional.
          if (message.type === "Tfsync" && changed.length === frame.length - 4) continue;
          new DataView(changed.buffer).setUint32(0, changed.length, true);
          assert.throws(() => decodeMessage(changed, dialect), FrameError);
        }
      }),
      { numRuns: 3000 },
    );
  });
}

Deno.test("the encoder refuses a string or list that is too long for its length field", () => {
  const long = "x".repeat(65_536);
  assert.throws(() => encodeMessage({ type: "Rerror", tag: 1, ename: long }, "9P2000"), RangeError);
  const wname = Array.from({ length: 65_536 }, () => "");
  assert.throws(() => encodeMessage({ type: "Twalk", tag: 1, fid: 1, newfid: 2, wname }, "9P2000"), RangeError);
});
