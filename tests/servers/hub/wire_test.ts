/** The hub's protocol, tested with raw bytes: partial and fragmented frames, and every kind of invalid input. */
import assert from "node:assert/strict";
import { concatBytes } from "../../../lib/platform/encoding/bytes.ts";
import { until } from "../../support/deadline.ts";
import { needsLinux } from "../../support/linux.ts";
import { writeAll } from "./bytes_reader.ts";
import { HubProcess } from "./hub_process.ts";
import { LocalHub } from "./local_hub.ts";
import { encodeFrame, handshakeText, type Heard, OPCODE, RawWebSocket, type SentFrame } from "./raw_websocket.ts";

const { continuation, text, binary, close, ping, pong } = OPCODE;
const utf8 = new TextEncoder();

/** Returns the text of an `__error` without its envelope. */
function readReason({ type, id, payload }: Heard): string {
  assert.deepEqual([type, id], ["__error", ""]);
  return payload.reason;
}

/** A hub with one client that misbehaves, and one that must not be affected. */
class Scene implements AsyncDisposable {
  readonly hub: LocalHub | HubProcess;
  readonly peer: RawWebSocket;
  readonly bystander: RawWebSocket;

  private constructor(hub: LocalHub | HubProcess, peer: RawWebSocket, bystander: RawWebSocket) {
    this.hub = hub;
    this.peer = peer;
    this.bystander = bystander;
  }

  static async begin(): Promise<Scene> {
    return await Scene.join(await LocalHub.start());
  }

  /** Connects the clients to a hub, which the scene stops at its end. */
  static async join(hub: LocalHub | HubProcess): Promise<Scene> {
    const peer = await RawWebSocket.connect(hub.port);
    const bystander = await RawWebSocket.connect(hub.port);
    await bystander.subscribe("color");
    return new Scene(hub, peer, bystander);
  }

  /** Connects another client to the same hub. */
  another(): Promise<RawWebSocket> {
    return RawWebSocket.connect(this.hub.port);
  }

  /** Checks that the other client still receives an event of a third one. */
  async bystanderIsWell(): Promise<void> {
    using publisher = await this.another();
    await publisher.say({ type: "color", payload: "red" });
    assert.deepEqual(await this.bystander.hear(), { type: "color", id: "", payload: "red" });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.peer[Symbol.dispose]();
    this.bystander[Symbol.dispose]();
    await this.hub[Symbol.asyncDispose]();
  }
}

Deno.test("the hub accepts a fragmented message with control frames between the fragments", async () => {
  await using scene = await Scene.begin();
  const { peer } = scene;
  const said = utf8.encode('{"type":"__ping","payload":"é🔴"}');
  const pieces = Array.from(said, (byte) => Uint8Array.of(byte));
  await peer.send(
    { opcode: text, fin: false, payload: pieces[0] },
    { opcode: ping, payload: "are you there" },
    ...pieces.slice(1).map((payload): SentFrame => ({ opcode: continuation, fin: false, payload })),
    { opcode: pong, payload: "unexpected" },
    { opcode: continuation },
  );
  const answer = await peer.frame();
  assert.deepEqual([answer?.opcode, new TextDecoder().decode(answer?.payload)], [pong, "are you there"]);
  assert.deepEqual(await peer.hear(), { type: "__pong", id: "", payload: "é🔴" });

  // A fragmented message and another one: first in one packet, then with one byte in each packet.
  const bytes = concatBytes([
    { opcode: binary, fin: false, payload: '{"type":"__ping","payload":' },
    { opcode: continuation, payload: "1}" },
    { opcode: text, payload: '{"type":"__ping","payload":2}' },
  ].map(encodeFrame));
  await writeAll(peer.connection, bytes);
  for (const byte of bytes) await writeAll(peer.connection, Uint8Array.of(byte));
  assert.deepEqual((await peer.take(4)).map(({ payload }) => payload), [1, 2, 1, 2]);
  await scene.bystanderIsWell();
});

Deno.test("the hub answers pings between fragments with their payloads, in order", async () => {
  await using scene = await Scene.begin();
  const { peer } = scene;
  const frames = Array.from({ length: 200 }, (_, i): SentFrame[] => [
    { opcode: ping, payload: `ping ${i}` },
    { opcode: text, payload: `{"type":"__ping","payload":${i}}` },
  ]).flat();
  await peer.send(...frames);
  const pongs = [];
  const answers = [];
  while (answers.length < 200 || pongs.length < 200) {
    const { opcode, payload } = await peer.frame() ?? assert.fail("the connection ended");
    const content = new TextDecoder().decode(payload);
    if (opcode === pong) pongs.push(content);
    else answers.push(JSON.parse(content).payload);
  }
  assert.deepEqual(pongs, Array.from({ length: 200 }, (_, i) => `ping ${i}`));
  assert.deepEqual(answers, Array.from({ length: 200 }, (_, i) => i));
});

Deno.test("a binary frame is read as UTF-8, and one with invalid UTF-8 is answered with an error", async () => {
  await using scene = await Scene.begin();
  const { peer } = scene;
  await peer.subscribe("color:é");
  await peer.send({ opcode: binary, payload: '{"type":"color","id":"é","payload":"🔴"}' });
  assert.deepEqual(await peer.hear(), { type: "color", id: "é", payload: "🔴" });
  for (const payload of [Uint8Array.of(0xff), utf8.encode('{"type":"a","payload":"é"}').subarray(0, -3)]) {
    await peer.send({ opcode: binary, payload });
    assert.equal(readReason(await peer.hear()), "this is not UTF-8");
  }
  assert.deepEqual(await peer.settled(), []);
  await scene.bystanderIsWell();
});

const LIMIT = 1000;

Deno.test("a message that is too large is answered with an error, and the next one is accepted", async () => {
  await using scene = await Scene.join(await LocalHub.start("mem:", { maxMessageBytes: LIMIT }));
  const { peer } = scene;
  await peer.subscribe("n");
  const event = (bytes: number) => {
    const empty = '{"type":"n","payload":""}';
    return empty.replace('""', JSON.stringify("x".repeat(bytes - empty.length)));
  };
  const halves = (payload: string): SentFrame[] => [
    { opcode: text, fin: false, payload: payload.slice(0, 10) },
    { opcode: continuation, payload: payload.slice(10) },
  ];
  await peer.send(
    { opcode: text, payload: event(LIMIT) },
    { opcode: text, payload: event(LIMIT + 1) },
    { opcode: binary, payload: event(LIMIT) },
    { opcode: binary, payload: event(LIMIT + 1) },
    ...halves(event(LIMIT)),
    ...halves(event(LIMIT + 1)),
    // Fewer characters than the limit, but more bytes.
    { opcode: text, payload: event(LIMIT).replace("xx", "xé") },
    // A client that waits for an answer receives the error, though the hub has not parsed the envelope.
    { opcode: text, payload: event(LIMIT * 100).replace("}", ',"ref":17}') },
    { opcode: text, payload: event(LIMIT) },
  );
  const heard = await peer.take(9);
  const reason = `this message is too large: ${LIMIT} bytes are allowed`;
  assert.deepEqual(
    heard.filter(({ type }) => type === "n").map(({ payload }) => payload.length),
    Array(4).fill(LIMIT - '{"type":"n","payload":""}'.length),
  );
  const errors = heard.filter(({ type }) => type !== "n");
  assert.deepEqual(errors.map(readReason), Array(5).fill(reason));
  assert.deepEqual(errors.map(({ payload }) => payload.ref), [undefined, undefined, undefined, undefined, 17]);
  await scene.bystanderIsWell();
});

const pair = (opcode: number, payload: Uint8Array | string): readonly SentFrame[] => [{ opcode, payload }];

/** Frames that break the rules of RFC 6455, for which the hub closes the connection. */
const MALFORMED: Readonly<Record<string, readonly SentFrame[]>> = {
  "a reserved bit": [{ opcode: text, reserved: 4, payload: "{}" }],
  "all reserved bits": [{ opcode: text, reserved: 7, payload: "{}" }],
  "a reserved opcode": pair(3, "{}"),
  "a reserved control opcode": pair(11, "{}"),
  "a ping of more than 125 bytes": pair(ping, "x".repeat(126)),
  "a ping in pieces": [{ opcode: ping, fin: false, payload: "x" }, { opcode: continuation, payload: "x" }],
  "a continuation of nothing": pair(continuation, "{}"),
  "a message within another": [{ opcode: text, fin: false, payload: "{" }, { opcode: text, payload: "{}" }],
  "text that is not UTF-8": pair(text, Uint8Array.of(0x22, 0xff, 0x22)),
  "text that ends within a character": [
    { opcode: text, fin: false, payload: Uint8Array.of(0x22, 0xc3) },
    { opcode: continuation, payload: Uint8Array.of(0x22) },
  ],
  "a close frame of one byte": pair(close, "x"),
  "a close frame with an invalid code": pair(close, Uint8Array.of(0, 1)),
  "a close frame whose reason is not UTF-8": pair(close, Uint8Array.of(0x03, 0xe8, 0xff)),
  "a frame of 2^60 bytes": [{ opcode: text, length: 2 ** 60, payload: "x" }],
  "a frame of more bytes than JavaScript counts": [{ opcode: text, length: Number.MAX_SAFE_INTEGER, payload: "x" }],
};

Deno.test("a malformed frame closes its connection and no other", async (t) => {
  await using scene = await Scene.begin();
  for (const [name, frames] of Object.entries(MALFORMED)) {
    await t.step(name, async () => {
      using peer = await scene.another();
      await peer.subscribe("color", "number");
      await peer.send(...frames);
      await peer.ending();
      await scene.hub.untilMetric("connections", 2);
      await scene.hub.untilMetric("subscriptions", 1);
    });
  }
  await scene.bystanderIsWell();
  await scene.hub.untilMetric("sockets", 2);
});

Deno.test("a client may close at once, with a code, in the middle of a message, or without a close frame", async () => {
  await using scene = await Scene.begin();
  const code = Uint8Array.of(0x03, 0xe8);
  for (
    const frames of [
      [{ opcode: close }],
      [{ opcode: close, payload: code }],
      [{ opcode: close, payload: concatBytes([code, utf8.encode("that is all")]) }],
      [{ opcode: text, fin: false, payload: '{"type":"color",' }, { opcode: close, payload: code }],
    ]
  ) {
    using peer = await scene.another();
    await peer.subscribe("number");
    await peer.send(...frames);
    const frame = await peer.frame();
    assert.equal(frame?.opcode, close);
    // The hub ignores bytes after the close frame.
    await peer.say({ type: "color", payload: "blue" }).catch(() => {});
    assert.equal(await peer.frame(), undefined);
  }
  {
    using peer = await scene.another();
    await peer.send({ opcode: text, fin: false, payload: '{"type":"color",' });
    peer.connection.closeWrite();
    await peer.ending();
  }
  {
    using peer = await scene.another();
    await peer.subscribe("number");
    peer.connection.close();
  }
  await scene.hub.untilMetric("connections", 2);
  await scene.hub.untilMetric("sockets", 2);
  await scene.hub.untilMetric("subscriptions", 1);
  await scene.bystanderIsWell();
});

Deno.test("a client that resets its connection while it receives events does not affect others", async () => {
  await using scene = await Scene.begin();
  for (let i = 0; i < 20; i++) {
    const peer = await scene.another();
    await peer.say({ type: "__subscribe", payload: { topic: "color" } });
    await peer.say(...Array(50).fill({ type: "color", payload: "x".repeat(1000) }));
    // Unread bytes make the kernel send a reset when the connection closes.
    peer[Symbol.dispose]();
  }
  await scene.hub.untilMetric("connections", 2);
  await scene.hub.untilMetric("sockets", 2);
  await scene.peer.say({ type: "color", payload: "red" });
  // The hub may still publish the events of the others.
  for (let isLast = false; !isLast;) {
    const { type, payload } = await scene.bystander.hear();
    assert.equal(type, "color");
    isLast = payload === "red";
  }
});

Deno.test(needsLinux("/proc", "partial and slow handshakes do not delay other clients"), async () => {
  const hub = await HubProcess.start();
  await using scene = await Scene.join(hub);
  const handshake = utf8.encode(handshakeText(hub.port));
  const waiting: Deno.Conn[] = [];
  try {
    for (let i = 0; i < 100; i++) {
      const connection = await Deno.connect({ hostname: "127.0.0.1", port: hub.port });
      waiting.push(connection);
      await writeAll(connection, handshake.subarray(0, i % 2 === 0 ? i : handshake.length - i));
    }
    await scene.bystanderIsWell();
    assert.deepEqual([await hub.metric("connections"), await hub.metric("sockets")], [2, 2]);
    // One of them is only slow.
    const rest = handshake.subarray(handshake.length - 1);
    await writeAll(waiting[1], rest);
    await hub.untilMetric("connections", 3);
  } finally {
    for (const connection of waiting) connection.close();
  }
  await hub.untilMetric("connections", 2);
  await until("that the connections have gone", () => hub.openFiles < 100);
});

Deno.test("an invalid handshake is refused with the reason", async () => {
  await using hub = await HubProcess.start();
  for (
    const [headers, answer] of [
      [{ "Sec-WebSocket-Key": null }, /^HTTP\/1\.1 400 .*: this is not a WebSocket handshake: .*sec-websocket-key/],
      [{ "Connection": null }, /^HTTP\/1\.1 400 .*: this is not a WebSocket handshake: .*connection/],
      [
        { "Sec-WebSocket-Version": "8" },
        /^HTTP\/1\.1 426 .*: a WebSocket needs a GET request with Sec-WebSocket-Version: 13/,
      ],
      [{ "Sec-WebSocket-Version": null }, /^HTTP\/1\.1 426 /],
      [{ "Host": "two words" }, /^HTTP\/1\.1 400 .*: .*host/i],
      [{ "Host": "[::" }, /^HTTP\/1\.1 400 /],
    ] as const
  ) {
    await assert.rejects(RawWebSocket.connect(hub.port, { headers }), { message: answer }, JSON.stringify(headers));
  }
  // A client cannot fill the log with invalid requests.
  hub.running.signal("SIGTERM");
  assert.deepEqual(await hub.running.stderr.rest(), []);
});

Deno.test("the hub selects a subprotocol from a list in any notation", async () => {
  await using hub = await LocalHub.start();
  for (
    const [offered, picked] of [
      ["ollie.v2,ollie.v1", "ollie.v1"],
      ["basic ,  ollie.v1", "ollie.v1"],
      ["ollie.v1,graphql-ws", "ollie.v1"],
      ["ollie.token.x,graphql-ws,ollie.v1", "ollie.v1"],
      ["graphql-ws,mqtt", "graphql-ws"],
      ["ollie.v2,basic", "basic"],
      ["ollie.v2", undefined],
    ] as const
  ) {
    using peer = await RawWebSocket.connect(hub.port, { headers: { "Sec-WebSocket-Protocol": offered } });
    assert.equal(peer.protocol, picked, offered);
    await peer.subscribe("color");
  }
});

const NOT_A_REPLAY = /"replay" takes all, latest, retained or a number/;

/** Each kind of invalid input with the error that answers it: the reason, and the input that it names. */
const BAD: readonly (readonly [sent: string, reason: RegExp, topic?: unknown, ref?: unknown])[] = [
  ["", /^this is not JSON/],
  ["{", /^this is not JSON/],
  ['{"type":"color","payload":red}', /^this is not JSON/],
  ['{"type":"color","payload":1,"ref":5', /^this is not JSON/],
  ["5", /^this is not an envelope/],
  ["null", /^this is not an envelope/],
  ['"color"', /^this is not an envelope/],
  ['[{"type":"color","payload":1}]', /^this is not an envelope/],
  ["{}", /needs a "type"/],
  ['{"type":"","payload":1}', /needs a "type"/],
  ['{"type":7,"payload":1}', /needs a "type"/],
  ['{"type":"color","id":7,"payload":1}', /"id" takes a string/],
  ['{"type":"color"}', /needs a "payload"/],
  ['{"type":"color","payload_base64":"?"}', /"payload_base64" is not base64/, "color"],
  ['{"type":"color","payload_base64":7}', /"payload_base64" is not base64/],
  ['{"type":"__color","payload":1,"ref":"x"}', /the type "__color" is reserved/, undefined, "x"],
  ['{"type":"__error","payload":{"reason":"you"}}', /the type "__error" is reserved/],
  ['{"type":"__published","payload":{}}', /the type "__published" is reserved/],
  ['{"type":"two words","payload":1}', /the topic "two words" holds white space/, "two words"],
  ['{"type":"a..b","payload":1,"ref":{"a":[1]}}', /the topic "a\.\.b" has an empty segment/, "a..b", { a: [1] }],
  ['{"type":"*","payload":1}', /the topic "\*" is a filter, not a topic/, "*"],
  ['{"type":"a.>","payload":1}', /is a filter, not a topic/, "a.>"],
  ['{"type":"message.*","id":"","payload":1}', /is a filter, not a topic/, "message.*"],
  ['{"type":"a\\u0000","payload":1}', /control character/, "a\0"],
  [`{"type":"${"x".repeat(201)}","payload":1}`, /it must be at most 200/, "x".repeat(201)],
  ['{"type":"a:b","id":"c","payload":1}', /the type "a:b" has a colon/, "a:b:c"],
  ['{"type":"__subscribe","payload":null}', /needs a "topic"/],
  ['{"type":"__subscribe","payload":7}', /needs a "topic"/],
  ['{"type":"__subscribe","payload":{}}', /needs a "topic"/],
  ['{"type":"__subscribe","payload":{"topic":7}}', /needs a "topic"/, 7],
  ['{"type":"__subscribe","payload":{"topic":[]}}', /needs a "topic"/, []],
  ['{"type":"__subscribe","payload":{"topic":["a",7]}}', /needs a "topic"/, ["a", 7]],
  ['{"type":"__subscribe","payload":{"topic":""}}', /the filter "" is empty/, ""],
  ['{"type":"__subscribe","payload":{"topic":"a.>.b"},"ref":1}', /has > before its end/, "a.>.b", 1],
  ['{"type":"__subscribe","payload":{"topic":["a","b..c"]}}', /has an empty segment/, "b..c"],
  [
    '{"type":"__subscribe","payload":{"topic":"a.b.c.d.e.f.g.h.i.j.k.*.*"}}',
    /may have only 12:/,
    "a.b.c.d.e.f.g.h.i.j.k.*.*",
  ],
  ['{"type":"__unsubscribe","payload":{"topic":"a.>.b"}}', /has > before its end/, "a.>.b"],
  ['{"type":"__subscribe","payload":{"topic":"a","replay":-1}}', NOT_A_REPLAY, "a"],
  ['{"type":"__subscribe","payload":{"topic":"a","replay":1.5}}', NOT_A_REPLAY, "a"],
  ['{"type":"__subscribe","payload":{"topic":"a","replay":"1"}}', NOT_A_REPLAY, "a"],
  ['{"type":"__subscribe","payload":{"topic":"a","replay":true}}', NOT_A_REPLAY, "a"],
  ['{"type":"__subscribe","payload":{"topic":"a","after":7}}', /"after" takes a position or the id of an event/, "a"],
  ['{"type":"__subscribe","payload":{"topic":"a","replay":"retained","until":"1h"}}', /not for an end time/, "a"],
  ['{"type":"__subscribe","payload":{"topic":"a","after":"1","replay":1}}', /both say where to begin/, "a"],
  ['{"type":"__subscribe","payload":{"topic":"a","after":"1"},"ref":2}', /keeps no events/, "a", 2],
  ['{"type":"__subscribe","payload":{"topic":"a","replay":"all"}}', /keeps no events/, "a"],
];

Deno.test("each kind of invalid input is answered with an error that names the reason, and changes nothing", async () => {
  await using scene = await Scene.begin();
  const { peer } = scene;
  await peer.subscribe("color");
  for (const [sent, reason, topic, ref] of BAD) {
    await peer.send({ opcode: text, payload: sent });
    const heard = await peer.hear();
    assert.match(readReason(heard), reason, sent);
    assert.deepEqual([heard.payload.topic, heard.payload.ref], [topic, ref], sent);
    assert.deepEqual(await peer.settled(), [], sent);
  }
  assert.equal(await scene.hub.metric("errors_total"), BAD.length);
  // The hub has published nothing, and has subscribed to no filter of a list with an invalid one.
  assert.deepEqual(
    [await scene.hub.metric("events_published_total"), await scene.hub.metric("subscriptions")],
    [0, 2],
  );
  await scene.bystanderIsWell();
  assert.deepEqual(await peer.hear(), { type: "color", id: "", payload: "red" });
});

Deno.test("an envelope that is nested too deeply is refused, and the hub continues", async () => {
  await using scene = await Scene.begin();
  const { peer } = scene;
  for (const depth of [10_000, 100_000, 500_000]) {
    const payload = "[".repeat(depth) + "]".repeat(depth);
    await peer.send({ opcode: text, payload: `{"type":"deep","payload":${payload}}` });
    assert.equal((await peer.hear()).type, "__error");
    await peer.send({ opcode: text, payload: `{"type":"__subscribe","payload":{"topic":${payload}}}` });
    assert.equal((await peer.hear()).type, "__error");
  }
  await scene.bystanderIsWell();
});

Deno.test("a client has a limited number of subscriptions, and a cancelled one makes room", async () => {
  await using scene = await Scene.join(await HubProcess.start("--max-subscriptions", "3"));
  const { peer } = scene;
  const refused = "a connection may subscribe to 3 filters, and no more";
  await peer.subscribe("a", "b", "b", "a", "c");
  await peer.say({ type: "__subscribe", payload: { topic: "d" }, ref: 1 });
  const heard = await peer.hear();
  assert.deepEqual([readReason(heard), heard.payload.topic, heard.payload.ref], [refused, "d", 1]);
  await peer.say({ type: "__unsubscribe", payload: { topic: ["b", "nothing.like.it"] } });
  // Two more exceed the limit, so the hub accepts neither. A filter that is named twice counts once.
  await peer.say({ type: "__subscribe", payload: { topic: ["d", "e"] } });
  assert.equal(readReason(await peer.hear()), refused);
  await peer.say({ type: "__subscribe", payload: { topic: ["d", "d", "a"] } });
  assert.deepEqual(await peer.settled(), []);
  assert.equal(await scene.hub.metric("subscriptions"), 4);
  await peer.say(...["a", "b", "c", "d", "e"].map((type) => ({ type, payload: 1 })));
  assert.deepEqual((await peer.take(3)).map(({ type }) => type), ["a", "c", "d"]);
  assert.deepEqual(await peer.settled(), []);
  await scene.bystanderIsWell();
});

Deno.test("a client gets an answer to each of many refused messages, and stays connected", async () => {
  await using scene = await Scene.begin();
  const { peer } = scene;
  await peer.send(...Array<SentFrame>(200).fill({ opcode: text, payload: "red" }));
  for (const heard of await peer.take(200)) assert.match(readReason(heard), /^this is not JSON/);
  assert.deepEqual(await peer.settled(), []);
  await scene.bystanderIsWell();
});
