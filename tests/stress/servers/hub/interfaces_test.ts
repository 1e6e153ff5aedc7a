/** Each JSON value and each byte string is the same on every interface, whichever one published it. */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { jsonToPayload } from "../../../../lib/core/event/event.ts";
import { decodeEnvelopePayload, parseEnvelope } from "../../../../lib/protocols/hub/envelope.ts";
import { EventStream, parseStreamedEnvelope } from "../../../servers/hub/event_stream.ts";
import { HubProcess } from "../../../servers/hub/hub_process.ts";
import { LocalHub } from "../../../servers/hub/local_hub.ts";
import { RawWebSocket } from "../../../servers/hub/raw_websocket.ts";
import { until } from "../../../support/deadline.ts";
import { OLLIE, Running, shell, startServer } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const utf8 = new TextEncoder();
const toBytes = (payload: Uint8Array | string) => typeof payload === "string" ? utf8.encode(payload) : payload;

/** A hub on a directory, with a subscriber on each interface. */
class Faces implements AsyncDisposable {
  readonly #stack = new AsyncDisposableStack();
  readonly #bus: DirectoryBus;
  readonly #hub: LocalHub;
  readonly #publisher: RawWebSocket;
  /** Reads the next payload from each interface, as bytes. */
  readonly #outs: Readonly<Record<string, () => Promise<Uint8Array>>>;
  #published = 0;

  private constructor(
    stack: AsyncDisposableStack,
    parts: {
      bus: DirectoryBus;
      hub: LocalHub;
      publisher: RawWebSocket;
      outs: Record<string, () => Promise<Uint8Array>>;
    },
  ) {
    this.#stack = stack;
    this.#bus = parts.bus;
    this.#hub = parts.hub;
    this.#publisher = parts.publisher;
    this.#outs = parts.outs;
  }

  static async open(): Promise<Faces> {
    await using stack = new AsyncDisposableStack();
    const { path } = stack.use(temporaryDirectory());
    const hub = stack.use(await LocalHub.start(path));
    const bus = stack.use(new DirectoryBus(path, { sync: false }));
    const plain = stack.use(await RawWebSocket.connect(hub.port));
    await plain.subscribe("p");
    const positioned = stack.use(await RawWebSocket.connect(hub.port));
    await positioned.say({ type: "__subscribe", payload: { topic: ["p"], replay: 0 } });
    await positioned.hear();
    const stream = stack.use(await EventStream.open(`${hub.url}/sub/p`));
    const files = stack.use(bus.subscribe("p"));
    await files.ready;
    const publisher = stack.use(await RawWebSocket.connect(hub.port));
    const received = (envelope: string) => toBytes(decodeEnvelopePayload(parseEnvelope(envelope)));
    const outs = {
      "WebSocket": async () => received(await plain.text()),
      "WebSocket, with its position": async () => received(await positioned.text()),
      "Server-Sent Events": async () => received((await stream.event()).data),
      "the directory": async () => (await files.next()).value?.payload ?? assert.fail("the bus ended"),
    };
    return new Faces(stack.move(), { bus, hub, publisher, outs });
  }

  /** Publishes on each interface. Each function returns once the event is on the bus. */
  readonly ins: Readonly<Record<string, (payload: Uint8Array) => Promise<void>>> = {
    "WebSocket, as base64": async (payload) => {
      await this.say({ payload_base64: payload.toBase64() });
    },
    "POST": async (payload) => {
      const response = await fetch(`${this.#hub.url}/pub/p`, { method: "POST", body: payload.slice() });
      assert.equal(response.status, 200);
      await response.body?.cancel();
    },
    "the directory": async (payload) => {
      await this.#bus.publish("p", payload);
    },
  };

  /** Publishes by WebSocket and waits for the answer. */
  async say(members: object | string): Promise<void> {
    const ref = ++this.#published;
    const text = typeof members === "string" ? members : JSON.stringify(members).slice(1, -1);
    await this.#publisher.send({ opcode: 1, payload: `{"type":"p",${text},"ref":${ref}}` });
    const { type, payload } = await this.#publisher.hear();
    assert.deepEqual([type, payload.receipts?.[0][0]], ["__published", ref]);
  }

  /** Returns the next payload of each interface by name. */
  async out(): Promise<Record<string, Uint8Array>> {
    const came: Record<string, Uint8Array> = {};
    for (const [name, next] of Object.entries(this.#outs)) came[name] = await next();
    return came;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#stack.disposeAsync();
  }
}

/** Byte strings of all kinds: any bytes, JSON with and without white space around it, any text. */
const payloads = fc.oneof(
  fc.uint8Array({ size: "medium" }),
  fc.json().map(toBytes),
  fc.tuple(fc.constantFrom("", " ", "\n", "\ufeff"), fc.json(), fc.constantFrom("", "\r\n", " "))
    .map((parts) => toBytes(parts.join(""))),
  fc.string({ unit: "binary" }).map(toBytes),
);

Deno.test("property: a byte string that one interface publishes arrives unchanged on all", async () => {
  await using faces = await Faces.open();
  await fc.assert(
    fc.asyncProperty(payloads, fc.constantFrom(...Object.keys(faces.ins)), async (payload, way) => {
      await faces.ins[way](payload);
      for (const [name, came] of Object.entries(await faces.out())) {
        assert.deepEqual(came, payload, `in by ${way}, out by ${name}`);
      }
    }),
    { numRuns: 300, endOnFailure: true },
  );
});

Deno.test("property: a JSON value that a WebSocket publishes arrives unchanged on all interfaces", async () => {
  await using faces = await Faces.open();
  await fc.assert(
    fc.asyncProperty(fc.jsonValue({ stringUnit: "binary" }), async (value) => {
      await faces.say({ payload: value });
      const expected = JSON.parse(JSON.stringify(value));
      for (const [name, came] of Object.entries(await faces.out())) {
        const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(came);
        // A basic client gets no text mark, so its string is decoded with quotes if it looks like JSON.
        if (typeof expected !== "string") assert.deepEqual(JSON.parse(text), expected, `out by ${name}`);
        else assert.equal(text, name === "WebSocket" ? jsonToPayload(expected) : expected, `out by ${name}`);
      }
    }),
    { numRuns: 300, endOnFailure: true },
  );
  // Numbers with more digits than JavaScript keeps.
  await faces.say('"payload":[12345678901234567890,1.0,-0,1E400]');
  for (const came of Object.values(await faces.out())) {
    assert.equal(new TextDecoder().decode(came), "[12345678901234567890,1.0,-0,1E400]");
  }
});

Deno.test("JSON that is nested too deeply for an envelope arrives unchanged and closes no connection", async () => {
  await using faces = await Faces.open();
  for (const depth of [1000, 5000, 20_000, 100_000]) {
    const payload = toBytes("[".repeat(depth) + "]".repeat(depth));
    await faces.ins.POST(payload);
    for (const [name, came] of Object.entries(await faces.out())) assert.deepEqual(came, payload, `${name}, ${depth}`);
  }
  await faces.say({ payload: "red" });
  for (const came of Object.values(await faces.out())) assert.deepEqual(came, toBytes("red"));
});

Deno.test("an event from a shell or a WebSocket arrives at a WebSocket, a stream, a 9P reader and ollie sub", async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/bus`;
  await using hub = await HubProcess.start(bus);
  const { running, address } = await startServer("--listen", `unix:${directory.path}/s`, bus);
  await using _server = running;
  using browser = await RawWebSocket.connect(hub.port);
  await browser.subscribe("color");
  await using stream = await EventStream.open(`${hub.url}/sub/color`);
  await using ninep = new Running([...OLLIE, "9p", "-a", address, "read", "event"]);
  await until("the subscription over 9P", async () => {
    const { stdout } = await shell("ollie 9p read stats", { env: { OLLIE_9P: address } });
    return stdout.includes("subscriptions 1\n");
  });
  await using sub = await Running.sub("-m", "-f", "text", bus);

  const { code } = await shell(`echo red | ollie pub ${bus} color`);
  assert.equal(code, 0);
  const red = { type: "color", id: "", payload: "red\n" };
  assert.deepEqual(await browser.hear(), red);
  assert.deepEqual(parseStreamedEnvelope(await stream.event()), red);
  assert.equal(await ninep.stdout.next(), "color red");
  assert.equal(await sub.stdout.next(), "color red");

  await browser.say({ type: "color", payload: "blue" }, { type: "number", id: "5", payload: [5] });
  assert.deepEqual(await browser.hear(), { type: "color", id: "", payload: "blue" });
  assert.equal(JSON.parse((await stream.event()).data).payload, "blue");
  assert.deepEqual(await ninep.stdout.take(2), ["color blue", "number:5 [5]"]);
  assert.deepEqual(await sub.stdout.take(2), ["color blue", "number:5 [5]"]);

  await shell(`echo 'color green' | ollie 9p write pub`, { env: { OLLIE_9P: address } });
  await (await fetch(`${hub.url}/pub/color`, { method: "POST", body: "yellow" })).text();
  assert.deepEqual((await browser.take(2)).map(({ payload }) => payload), ["green", "yellow"]);
  assert.deepEqual(await sub.stdout.take(2), ["color green", "color yellow"]);
  assert.deepEqual(await ninep.stdout.take(2), ["color green", "color yellow"]);
});

Deno.test("a client of a hub on a 9P server receives the live and stored events of both", async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/bus`;
  const { running, address } = await startServer("--listen", `unix:${directory.path}/s`, bus);
  await using _server = running;
  await using hub = await HubProcess.start(address);
  using peer = await RawWebSocket.connect(hub.port);
  await peer.subscribe(">");
  await shell(`ollie pub -d red ${bus} color`);
  assert.deepEqual(await peer.hear(), { type: "color", id: "", payload: "red" });
  await peer.say({ type: "color", payload: "blue", ref: 1 });
  const heard = await peer.take(2);
  assert.deepEqual(heard.map(({ type }) => type).sort(), ["__published", "color"]);
  // The server's bus is a directory, so it has stored events.
  using late = await RawWebSocket.connect(hub.port);
  await late.say({ type: "__subscribe", payload: { topic: "color", replay: "all" } });
  const past = (await late.take(3)).filter(({ type }) => type === "color");
  assert.deepEqual(past.map(({ payload }) => payload), ["red", "blue"]);
});
