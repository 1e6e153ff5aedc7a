/** Failures of a Redis server: which events are stored afterwards, and which errors a user sees. */
import assert from "node:assert/strict";
import { RedisBus } from "../../../../lib/backends/redis/redis_bus.ts";
import type { RawBus } from "../../../../lib/backends/mod.ts";
import { BusError } from "../../../../mod.ts";
import { until, within } from "../../../support/deadline.ts";
import { storedTexts, takeTexts } from "../../../support/reading.ts";
import { TestRedis } from "./redis_server.ts";

/** Returns the message of the error with which a promise rejects. */
async function captureMessage(promise: Promise<unknown>): Promise<string> {
  const error = await within(promise.then(() => undefined, (error) => error), "an error", 60_000);
  assert(error instanceof BusError, String(error));
  return error.message;
}

Deno.test("each event is stored once, and in order, when the server is killed 20 times", async () => {
  await using server = await TestRedis.start();
  await using publisher = new RedisBus(server.url());
  await using subscriber = new RedisBus(server.url());
  await using events = subscriber.subscribe("n", {
    onGap(gap) {
      throw gap;
    },
  });
  await events.ready;
  const received = (async () => {
    const texts = [];
    while (texts.at(-1) !== "end") texts.push(...await takeTexts(events, 1));
    return texts;
  })();
  const published: Promise<unknown>[] = [];
  for (let kills = 0; kills < 20; kills++) {
    const first = published.length;
    const publish = () => published.push(publisher.publish("n", `${published.length}`));
    for (let i = 0; i < 50; i++) publish();
    await Promise.race(published.slice(first));
    // These events are in flight when the server is killed.
    for (let i = 0; i < 50; i++) publish();
    await new Promise((resolve) => setTimeout(resolve, kills % 4));
    await server.kill();
    publish();
    await server.repairLog();
    await server.restart();
  }
  await within(Promise.all(published), "the acknowledgements", 60_000);
  await publisher.publish("n", "end");
  const expected = [...published.keys().map(String), "end"];
  assert.deepEqual(await within(received, "the last event", 60_000), expected);
  assert.deepEqual(await takeTexts(subscriber.subscribe("n", { from: "start" }), expected.length), expected);
});

Deno.test("an event whose acknowledgement was lost is stored once", async () => {
  await using server = await TestRedis.start();
  // Forwards commands, but closes the connection instead of forwarding the first three answers to a published event.
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  let lost = 0;
  const serve = async (client: Deno.Conn) => {
    using _client = client;
    using upstream = await Deno.connect({ hostname: "127.0.0.1", port: server.port });
    const [buffer, answer] = [new Uint8Array(65_536), new Uint8Array(65_536)];
    for (let count; (count = await client.read(buffer)) !== null;) {
      await upstream.write(buffer.subarray(0, count));
      const isPublished = new TextDecoder().decode(buffer.subarray(0, count)).includes("once");
      const answered = await upstream.read(answer) ?? 0;
      if (isPublished && lost++ < 3) return;
      await client.write(answer.subarray(0, answered));
    }
  };
  const serving = (async () => {
    for await (const client of listener) serve(client).catch(() => {});
  })();
  {
    await using bus = new RedisBus(`redis://127.0.0.1:${listener.addr.port}/ollie`);
    const { id } = await within(bus.publish("n", "once"), "the acknowledgement", 60_000);
    assert.equal(await server.run("XLEN", "ollie"), "1");
    assert((await server.run("XRANGE", "ollie", "-", "+")).startsWith(id));
    assert.equal(lost, 4);
  }
  listener.close();
  await serving;
});

Deno.test("a publisher learns that the server's memory is full, and continues when there is room", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url());
  await bus.publish("n", "1");
  await server.run("CONFIG", "SET", "maxmemory", "1mb");
  const message = await captureMessage(bus.publish("n", "2"));
  assert.match(
    message,
    /takes no more events, since its memory is full \(maxmemory\); raise the limit, or .*--retention/,
  );
  await server.run("CONFIG", "SET", "maxmemory", "0");
  await bus.publish("n", "3");
  assert.deepEqual(await takeTexts(bus.subscribe("n", { from: "start" }), 2), ["1", "3"]);
});

Deno.test("errors name the reason why the server refuses a command, and the remedy", async () => {
  await using server = await TestRedis.start(["--requirepass", "secret"]);
  const run = (...command: string[]) => server.run("-a", "secret", "--no-auth-warning", ...command);
  await run("ACL", "SETUSER", "reader", "on", ">pw", "~*", "&*", "+@read", "+hello", "+eval");
  await run("SET", "text", "x");
  const cases: [login: string, key: string, action: (bus: RawBus) => Promise<unknown>, expected: RegExp][] = [
    [
      "",
      "a",
      (bus) => bus.publish("n", "1"),
      /requires a login: in the address, write USER:PASSWORD@ before the host/,
    ],
    [":wrong@", "a", (bus) => bus.publish("n", "1"), /refuses this login: the user or the password is wrong/],
    [
      "reader:pw@",
      "a",
      (bus) => bus.publish("n", "1"),
      /does not permit this user to do it \(.*docs\/stores\/redis.md/,
    ],
    [":secret@", "text", (bus) => bus.publish("n", "1"), /has a value that is not a stream at the key "text"; choose/],
    [
      ":secret@",
      "text",
      (bus) => bus.subscribe("n").next(),
      /has a value that is not a stream at the key "text"; choose/,
    ],
  ];
  for (const [login, key, action, expected] of cases) {
    await using bus = new RedisBus(server.url(key, login));
    const message = await captureMessage(action(bus));
    assert.match(message, expected);
    assert(!message.includes("secret") && message.includes(`redis://127.0.0.1:${server.port}/${key}`), message);
  }
});

Deno.test("a replica refuses events, and the error asks for the primary server", async () => {
  await using primary = await TestRedis.start();
  await using replica = await TestRedis.start(["--replicaof", "127.0.0.1", `${primary.port}`]);
  await using bus = new RedisBus(replica.url());
  assert.match(
    await captureMessage(bus.publish("n", "1")),
    /takes no events, since it is a replica; name the primary server/,
  );
});

Deno.test("a server that cannot be reached, or is not Redis, is reported at once", async () => {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const { port } = listener.addr;
  const serving = (async () => {
    for await (const client of listener) {
      await client.write(new TextEncoder().encode("HTTP/1.1 400 Bad Request\r\n\r\n"));
      client.close();
    }
  })();
  const bus = new RedisBus(`redis://127.0.0.1:${port}/a`);
  assert.match(await captureMessage(bus.publish("n", "1")), /cannot connect to .*: it is not a Redis server/);
  listener.close();
  await serving;
  assert.match(await captureMessage(bus.publish("n", "1")), /cannot connect to .*: connection refused/);
  await bus.close();
  assert.match(await captureMessage(bus.publish("n", "1")), /was closed/);
});

Deno.test("a bus closes while the server is down, and reports the unacknowledged event", async () => {
  await using server = await TestRedis.start();
  const bus = new RedisBus(server.url());
  const events = bus.subscribe("n");
  await events.ready;
  await bus.publish("n", "1");
  await server.kill();
  const message = captureMessage(bus.publish("n", "2"));
  await within(bus.close(), "the end of the bus", 30_000);
  assert.match(await message, /has not acknowledged the event: .*; the server may or may not have received it/);
  assert.equal((await events.next()).value?.text(), undefined);
});

Deno.test("a request fails while the server is away, and succeeds when it is back", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url());
  const identity = await bus.identity();
  await server.kill();
  assert.match(await captureMessage(bus.identity()), /^cannot connect to /);
  await server.restart();
  assert.equal(await within(bus.identity(), "the answer"), identity);
});

Deno.test("events arrive although the server closes connections with long answers", async () => {
  await using server = await TestRedis.start(["--client-output-buffer-limit", "normal 2mb 0 0"]);
  await using bus = new RedisBus(server.url());
  const texts = Array.from({ length: 40 }, (_, i) => `${i}`.padEnd(400_000));
  for (const [i, text] of texts.entries()) await bus.publish(`n.${i}`, text);
  for (const from of ["start", "latest", { last: 40 }] as const) {
    assert.deepEqual(await takeTexts(bus.subscribe(">", { from, until: "now" }), 40), texts);
  }
});

Deno.test("an event is stored once if the network delivers it again later", async () => {
  await using server = await TestRedis.start();
  // Closes the connection with the first event, and passes on its bytes at the end.
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  let deliver: (() => Promise<unknown>) | undefined;
  const serve = async (client: Deno.Conn) => {
    const upstream = await Deno.connect({ hostname: "127.0.0.1", port: server.port });
    const answering = upstream.readable.pipeTo(client.writable).catch(() => {});
    const buffer = new Uint8Array(65_536);
    for (let count; (count = await client.read(buffer)) !== null;) {
      const sent = buffer.slice(0, count);
      if (deliver === undefined && new TextDecoder().decode(sent).includes("first")) {
        deliver = async () => {
          await upstream.write(sent);
          await upstream.closeWrite();
          await answering;
        };
        return client.close();
      }
      await upstream.write(sent);
    }
    await upstream.closeWrite();
  };
  const serving = (async () => {
    for await (const client of listener) serve(client).catch(() => {});
  })();
  {
    await using bus = new RedisBus(`redis://127.0.0.1:${listener.addr.port}/ollie`);
    for (const text of ["first", "second"]) await within(bus.publish("n", text), "the acknowledgement");
    await deliver?.();
    assert.equal(await server.run("XLEN", "ollie"), "2");
  }
  listener.close();
  await serving;
});

Deno.test("a publisher waits until the server has enough replicas", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url());
  await bus.publish("n", "1");
  await server.run("CONFIG", "SET", "min-replicas-to-write", "1");
  const published = bus.publish("n", "2");
  await until("the refusal", async () => /NOREPLICAS:count=/.test(await server.run("INFO", "errorstats")));
  await server.run("CONFIG", "SET", "min-replicas-to-write", "0");
  await within(published, "the acknowledgement");
  assert.deepEqual(await storedTexts(bus), ["1", "2"]);
});

Deno.test("an error about an unknown command shows neither a script nor a password", async () => {
  for (
    const [command, expected] of [["EVAL", /unknown command 'EVAL'$/], [
      "HELLO",
      /is too old; use Redis 7 or later, or Valkey$/,
    ]] as const
  ) {
    await using server = await TestRedis.start(["--rename-command", command, ""]);
    await using bus = new RedisBus(server.url("app", ":secret@"));
    const message = await captureMessage(bus.publish("n", "1"));
    assert.match(message, expected);
    assert.doesNotMatch(message, /secret|redis\.call/);
  }
});
