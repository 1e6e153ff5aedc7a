/** Channels of Redis: events reach GraphQL Yoga's event target and other programs, and arrive from them. */
import assert from "node:assert/strict";
import { createRedisEventTarget } from "@graphql-yoga/redis-event-target";
import { Redis } from "ioredis";
import { wrapBus } from "../../../../lib/backends/mod.ts";
import { decodeChannelMessage } from "../../../../lib/backends/redis/channels/message.ts";
import { RedisBus } from "../../../../lib/backends/redis/redis_bus.ts";
import { createPubSub } from "../../../../lib/spoke/pubsub/pubsub.ts";
import { BusError, RefusedEventError } from "../../../../mod.ts";
import { writeAll } from "../../../servers/hub/bytes_reader.ts";
import { until, within } from "../../../support/deadline.ts";
import { take, takeTexts } from "../../../support/reading.ts";
import { TestRedis } from "./redis_server.ts";

Deno.test("GraphQL Yoga receives the events of a stream, and channels deliver those of Yoga", async () => {
  await using server = await TestRedis.start();
  using clients = new DisposableStack();
  const connect = () => clients.adopt(new Redis(server.port), (client) => client.disconnect());
  const [publishClient, subscribeClient] = [connect(), connect()];
  const target = createRedisEventTarget({ publishClient, subscribeClient });
  const details: unknown[] = [];
  const { promise: whole, resolve } = Promise.withResolvers<void>();
  target.addEventListener("message.sent:conv-1", ({ detail }) => {
    details.push(detail);
    if (details.length === 5) resolve();
  });
  await until("the subscription", async () => /conv-1/.test(await server.run("PUBSUB", "CHANNELS")));
  await using stream = new RedisBus(server.url(), { channels: true });
  const payloads = ['{"text":"hi"}', "plain", "", Uint8Array.of(255)];
  for (const payload of payloads) await stream.publish("message.sent:conv-1", payload);
  await createPubSub(wrapBus(stream)).publish("message.sent", "conv-1", "12");
  await within(whole, "the events");
  assert.deepEqual(details, [{ text: "hi" }, "plain", "", "/w==", "12"]);

  await using channels = new RedisBus(server.url(""));
  await using events = channels.subscribe("message.sent:*");
  await events.ready;
  for (const detail of [{ text: "hi" }, "plain", "12", undefined]) {
    target.dispatchEvent(new CustomEvent("message.sent:conv-2", { detail }));
  }
  await publishClient.publish("not a topic", "x");
  await channels.publish("message.sent:conv-3", "from Ollie");
  const received = await take(events, 5);
  assert.deepEqual(received.map(({ topic, payload }) => `${topic} ${new TextDecoder().decode(payload)}`), [
    'message.sent:conv-2 {"text":"hi"}',
    "message.sent:conv-2 plain",
    // Without the quotes, the payload would be a number.
    'message.sent:conv-2 "12"',
    "message.sent:conv-2 ",
    "message.sent:conv-3 from Ollie",
  ]);
});

Deno.test("channels keep topics that look like a type and an id", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url(""));
  const topics = ["s:7.state", "s:7%2Estate", "a:1.b:2", "a:1%2Eb:2", "a:", "a", ":a", ":a.b", "a.:b", "k:%2A", "k:%"];
  for (const topic of topics) {
    await using events = bus.subscribe([topic, "end"]);
    await events.ready;
    await Promise.all([...topics, "end"].map((other) => bus.publish(other, "")));
    assert.deepEqual((await take(events, 2)).map(({ topic }) => topic), [topic, "end"]);
  }
});

Deno.test("channels report a gap when the server was down, and continue", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url(""));
  let gaps = 0;
  await using events = bus.subscribe("n", { onGap: () => gaps++ });
  await events.ready;
  const received = takeTexts(events, 1);
  await server.kill();
  await server.restart();
  // The gap includes the events that are published before it is reported.
  await until("the gap", () => gaps === 1);
  await bus.publish("n", "1");
  assert.deepEqual(await received, ["1"]);
  assert.equal(gaps, 1);
});

Deno.test("channels continue when a server that had too many clients has room again", async () => {
  await using server = await TestRedis.start();
  using clients = new DisposableStack();
  const control = clients.adopt(new Redis(server.port), (client) => client.disconnect());
  await using bus = new RedisBus(server.url(""));
  let gaps = 0;
  await using events = bus.subscribe("n", { onGap: () => gaps++ });
  await events.ready;
  const received = takeTexts(events, 1);
  await control.config("SET", "maxclients", 1);
  await control.client("KILL", "TYPE", "pubsub");
  await until("a refused connection", async () => !/^rejected_connections:0/m.test(await control.info("stats")));
  await control.config("SET", "maxclients", 100);
  await until("the gap", () => gaps === 1);
  await control.publish("n", "1");
  assert.deepEqual(await received, ["1"]);
  assert.equal(gaps, 1);
});

Deno.test("channels report a gap when the server has sent nothing for a while", async () => {
  await using server = await TestRedis.start();
  await using proxy = new SilencingProxy(server.port);
  await using bus = new RedisBus(`redis://127.0.0.1:${proxy.port}`);
  let gaps = 0;
  await using events = bus.subscribe("n", { onGap: () => gaps++ });
  await events.ready;
  await using publisher = new RedisBus(`redis://127.0.0.1:${proxy.port}`);
  await publisher.identity();
  const next = take(events, 1);
  proxy.silence();
  await server.run("PUBLISH", "n", "lost");
  // A publisher notices it too, although the system accepts all that it sends.
  const first = publisher.publish("other", "");
  const published: Promise<unknown>[] = [];
  const publishing = setInterval(() => published.push(publisher.publish("other", "")), 100);
  await within(first, "the acknowledgement").finally(() => clearInterval(publishing));
  await Promise.all(published);
  await until("the gap", () => gaps > 0);
  await server.run("PUBLISH", "n", "1");
  assert.equal((await next)[0].text(), "1");
});

/** Forwards connections to a server. It can drop all that they send from then on, without closing them. */
class SilencingProxy implements AsyncDisposable {
  readonly #listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  readonly #connections = new Set<Deno.Conn>();
  readonly #silent = new Set<Deno.Conn>();
  readonly #serving: Promise<void>;

  constructor(port: number) {
    this.#serving = this.#serve(port);
  }

  get port(): number {
    return this.#listener.addr.port;
  }

  /** Silences the connections that are open now. */
  silence(): void {
    for (const connection of this.#connections) this.#silent.add(connection);
  }

  async #serve(port: number): Promise<void> {
    const copying: Promise<void>[] = [];
    for await (const client of this.#listener) {
      const server = await Deno.connect({ hostname: "127.0.0.1", port });
      this.#connections.add(client).add(server);
      copying.push(this.#copy(client, server), this.#copy(server, client));
    }
    await Promise.all(copying);
  }

  async #copy(from: Deno.Conn, to: Deno.Conn): Promise<void> {
    const buffer = new Uint8Array(64 * 1024);
    try {
      for (let count; (count = await from.read(buffer)) !== null;) {
        if (!this.#silent.has(from)) await writeAll(to, buffer.subarray(0, count));
      }
    } catch {
      // One of them has closed.
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#listener.close();
    for (const connection of this.#connections) connection.close();
    await this.#serving;
  }
}

Deno.test("only a message that is a JSON string changes when it becomes a payload", () => {
  const receivePayload = (message: string) =>
    new TextDecoder().decode(decodeChannelMessage(new TextEncoder().encode(message)));
  for (const message of ["", "12", ' {"a": 1}', "plain", '"open', `["a"]`]) {
    assert.equal(receivePayload(message), message);
  }
  for (const message of ['"plain"', ' \n"plain" ']) assert.equal(receivePayload(message), "plain");
});

Deno.test("channels refuse events that they cannot carry", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url(""));
  await assert.rejects(bus.publish("n", "1", { headers: { a: "b" } }), RefusedEventError);
  await assert.rejects(bus.publish("n", Uint8Array.of(255)), /a channel carries no binary/);
  assert.throws(() => bus.subscribe("n", { from: "start" }), /keeps no events, since it has only channels/);
  assert.throws(() => new RedisBus(server.url(""), { retention: { keep: 1 } }), BusError);
  for (const limit of [{ maxBytes: 1 }, { keepPerTopic: 1 }, { keep: 0 }, { keep: 1, filter: "a" }]) {
    assert.throws(() => new RedisBus(server.url(), { retention: limit }), { code: "unsupported" });
  }
});
