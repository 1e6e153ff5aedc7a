import assert from "node:assert/strict";
import {
  encodeHeaders,
  encodeName,
  type MessageHeaders,
  parseHeaders,
  readHeaders,
  toMsgHdrs,
} from "../../../lib/backends/nats/headers.ts";
import { headers, type MsgHdrs } from "../../../lib/backends/nats/library.ts";
import { generateIdentity } from "../../../lib/core/bus/identity.ts";
import { RefusedEventError } from "../../../mod.ts";

const TIME = "2026-05-08T12:34:56.123456789Z";
const text = (bytes: Uint8Array) => new TextDecoder().decode(bytes);

/** Reads headers as another NATS client sends them. */
function read(members: Readonly<Record<string, string>>): Partial<MessageHeaders> {
  const made = headers() as MsgHdrs & { encode(): Uint8Array };
  for (const [name, value] of Object.entries(members)) made.set(name, value);
  const received = readHeaders(parseHeaders(made.encode()));
  return Object.fromEntries(Object.entries(received).filter(([, value]) => value !== undefined));
}

Deno.test("encoded headers hold the message id, and the buses if there are any", () => {
  assert.equal(text(encodeHeaders("a-1", {})), "NATS/1.0\r\nOllie-Format: 2\r\nNats-Msg-Id: a-1\r\n\r\n");
  assert.equal(
    text(encodeHeaders("a-1", { via: ["b", "c"] })),
    "NATS/1.0\r\nOllie-Format: 2\r\nNats-Msg-Id: a-1\r\nOllie-Via: b c\r\n\r\n",
  );
});

Deno.test("encoded headers keep their bytes when others are encoded", () => {
  const all = Array.from({ length: 1000 }, (_, i) => encodeHeaders(`a-${i}`, {}));
  all.forEach((bytes, i) => assert.equal(text(bytes), `NATS/1.0\r\nOllie-Format: 2\r\nNats-Msg-Id: a-${i}\r\n\r\n`));
  assert.equal(encodeHeaders("a".repeat(20_000), {}).length, 20_044);
});

Deno.test("headers for the client encode to the same bytes", () => {
  const bytes = encodeHeaders("a-1", {});
  assert.equal((toMsgHdrs(bytes) as unknown as { encode(): Uint8Array }).encode(), bytes);
});

Deno.test("a dated message id gives the time of an event", () => {
  const messageId = `${TIME}-k3x9q2`;
  assert.deepEqual(read({ "Nats-Msg-Id": messageId }), { time: TIME });
});

Deno.test("a message id of another program gives no time", () => {
  for (const id of ["42", TIME, `${TIME}-`, `x${TIME}-k`]) assert.deepEqual(read({ "Nats-Msg-Id": id }), {}, id);
  assert.deepEqual(Object.values(readHeaders([])).filter((value) => value !== undefined), []);
});

Deno.test("the time of a copy and that of its original are read if both are times", () => {
  const originalTime = "2020-01-01T00:00:00.000000000Z";
  assert.equal(
    text(encodeHeaders("a", { time: TIME, originalTime })),
    `NATS/1.0\r\nOllie-Format: 2\r\nNats-Msg-Id: a\r\nOllie-Time: ${TIME} ${originalTime}\r\n\r\n`,
  );
  assert.deepEqual(read({ "Ollie-Time": `${TIME} ${originalTime}` }), { time: TIME, originalTime });
  assert.deepEqual(read({ "Ollie-Time": TIME }), { time: TIME });
  assert.deepEqual(read({ "Ollie-Time": `${TIME} yesterday` }), {});
  const never = "9999-99-99T99:99:99.999999999Z";
  assert.deepEqual(read({ "Ollie-Time": `${never} ${never}`, "Nats-Msg-Id": `${never}-x` }), {});
});

Deno.test("the buses of an event are read only if all are identities", () => {
  const via = [generateIdentity(), generateIdentity()];
  assert.deepEqual(read({ "Ollie-Via": via.join(" ") }).via, via);
  assert.equal(read({ "Ollie-Via": `${via[0]} elsewhere` }).via, undefined);
});

Deno.test("the headers of an event have names in lower case, whichever program sent them", () => {
  assert.deepEqual(read({ "Content-Type": "a/b", "Nats-Stream": "S", "OLLIE-x": "1" }).headers, {
    "content-type": "a/b",
  });
  assert.deepEqual(read({ "Accept": "a", "accept": "b", "constructor": "c" }).headers, {
    accept: "a, b",
    constructor: "c",
  });
});

Deno.test("headers that no event can have are left out", () => {
  assert.deepEqual(read({ "a": "tab\there", "b": "fine" }).headers, { b: "fine" });
  assert.equal(read({ "a": "x".repeat(5000), "b": "x".repeat(5000) }).headers, undefined);
});

Deno.test("an event cannot have a header that NATS or Ollie uses", () => {
  for (const name of ["nats-rollup", "ollie-via"]) {
    assert.throws(() => encodeHeaders("a", { headers: { [name]: "all" } }), RefusedEventError);
  }
});

Deno.test("a repeatable message id is ASCII without a newline", () => {
  assert.equal(encodeName("key", "é\r\na", "b"), "key:%C3%A9%0D%0Aa%20b");
  assert.equal(encodeName("key", "\ud800"), "key:%EF%BF%BD");
});
