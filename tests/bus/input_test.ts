/**
 * Input that every bus refuses: values of JavaScript that are not a payload, topics that are filters, payloads beyond
 * the limit.
 */
import assert from "node:assert/strict";
import { type Bus, MAX_PAYLOAD_BYTES, MemoryBus, RefusedEventError, TopicError } from "../../mod.ts";
import { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import { Hub, HubBus } from "../../lib/hub/mod.ts";
import { NinepBus } from "../../lib/ninep/mod.ts";
import { NatsBus } from "../../lib/backends/nats/nats_bus.ts";
import { RedisBus } from "../../lib/backends/redis/mod.ts";
import { startHub } from "../hub/running_hub.ts";
import { ignore as noNats, NatsServer } from "../nats/nats_server.ts";
import { ignore as noRedis, TestRedis } from "../redis/redis_server.ts";
import { serve } from "../ninep/transcript.ts";
import { temporaryDirectory } from "../temporary.ts";
import { textsOf } from "./reading.ts";

/** Each backend, as a bus that is opened for a test and then closed. */
const BACKENDS: Readonly<Record<string, (use: (bus: Bus) => Promise<void>) => Promise<void>>> = {
  async "a directory"(use) {
    using directory = temporaryDirectory();
    await using bus = new DirectoryBus(directory.path);
    await use(bus);
  },
  async memory(use) {
    await using bus = new MemoryBus();
    await use(bus);
  },
  async "9P"(use) {
    await using served = serve();
    await using bus = new NinepBus(`unix:${served.path}`);
    await use(bus);
  },
  async "a hub"(use) {
    await using hub = await startHub();
    await using bus = new HubBus(hub.url);
    await use(bus);
  },
  async NATS(use) {
    await using server = await NatsServer.start();
    await using bus = new NatsBus(server.url());
    await use(bus);
  },
  async Redis(use) {
    await using server = await TestRedis.start();
    await using bus = new RedisBus(server.url());
    await use(bus);
  },
};

/** Calls `publish` with a value that its type forbids, as JavaScript can. */
const publishAny = (bus: Pick<Bus, "publish">, topic: unknown, payload: unknown): Promise<unknown> =>
  Reflect.apply(bus.publish, bus, [topic, payload]);

/** Values that are not a payload, and their names in the error. */
const NO_PAYLOADS: [payload: unknown, name: string][] = [
  [{ a: 1 }, "an Object"],
  [[1, 2], "an Array"],
  [undefined, "undefined"],
  [null, "null"],
  [5, "a Number"],
  [true, "a Boolean"],
  [new ArrayBuffer(3), "an ArrayBuffer"],
  [new DataView(new ArrayBuffer(3)), "a DataView"],
  [Uint16Array.of(1), "a Uint16Array"],
  [new Uint8ClampedArray(1), "a Uint8ClampedArray"],
];

/** Names that are not topics, since they have a segment that only a filter may have. */
const FILTERS = ["*", ">", "a.*", "a.>", "*.a", "a.>.b", "message.sent:*", "a:*.b", "a:b:*"];

for (const [name, withBus] of Object.entries(BACKENDS)) {
  const ignore = (name === "NATS" && noNats) || (name === "Redis" && noRedis);

  Deno.test(
    `${name} rejects with a TypeError when a payload is neither a string nor a Uint8Array`,
    { ignore },
    () =>
      withBus(async (bus) => {
        await using events = bus.subscribe(">");
        await events.ready;
        for (const [payload, kind] of NO_PAYLOADS) {
          await assert.rejects(publishAny(bus, "t", payload), (error) => {
            assert(error instanceof TypeError, String(error));
            assert.match(error.message, new RegExp(`^cannot publish "t": its payload is ${kind}; pass a string`));
            return true;
          });
        }
        await assert.rejects(publishAny(bus, 5, "x"), TypeError);
        await bus.publish("t", Uint8Array.of(111, 107));
        assert.deepEqual(await textsOf(events, 1), ["ok"]);
      }),
  );

  Deno.test(`${name} rejects with a TopicError when a topic is a filter`, { ignore }, () =>
    withBus(async (bus) => {
      await using events = bus.subscribe(">");
      await events.ready;
      for (const topic of FILTERS) {
        await assert.rejects(bus.publish(topic, "x"), (error) => {
          assert(error instanceof TopicError, String(error));
          assert.match(error.message, /is a filter, not a topic: no segment may be \* or >, or end with :\*$/);
          return true;
        });
      }
      await bus.publish("a*.*b.c>:d", "ok");
      assert.deepEqual(await textsOf(events, 1), ["ok"]);
    }));

  Deno.test(
    `${name} rejects with a RefusedEventError when a payload is longer than the limit`,
    { ignore },
    () =>
      withBus(async (bus) => {
        await using events = bus.subscribe(">");
        await events.ready;
        for (const payload of [new Uint8Array(MAX_PAYLOAD_BYTES + 1), "é".repeat(MAX_PAYLOAD_BYTES / 2) + "x"]) {
          await assert.rejects(bus.publish("t", payload), (error) => {
            assert(error instanceof RefusedEventError, String(error));
            assert.match(
              error.message,
              /^cannot publish "t": its payload has 10485761 bytes, and 10485760 are allowed; /,
            );
            return true;
          });
        }
        await bus.publish("t", "ok");
        assert.deepEqual(await textsOf(events, 1), ["ok"]);
      }),
  );
}

Deno.test("HubService.publish rejects with a TypeError when a payload is an object", async () => {
  await using bus = new MemoryBus();
  const hub = new Hub(bus);
  await hub.ready;
  await assert.rejects(publishAny(hub, "t", { a: 1 }), TypeError);
  await hub.close();
});

Deno.test("a bus publishes the bytes of another realm's Uint8Array", async () => {
  const { runInNewContext } = await import("node:vm");
  await using bus = new MemoryBus();
  await using events = bus.subscribe(">");
  await publishAny(bus, "t", runInNewContext("Uint8Array.of(111, 107)"));
  assert.deepEqual(await textsOf(events, 1), ["ok"]);
});
