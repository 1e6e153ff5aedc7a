/** Redis under Sentinel: a real failover, logins, and the errors for addresses that do not fit. */
import assert from "node:assert/strict";
import "../../../../lib/backends/redis/mod.ts";
import { RedisBus } from "../../../../lib/backends/redis/redis_bus.ts";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import { startHub } from "../../../servers/hub/running_hub.ts";
import { until, within } from "../../../support/deadline.ts";
import { freePort } from "../../../support/ports.ts";
import { REJECT_ON_LOSS, takeTexts } from "../../../support/reading.ts";
import { TestRedis } from "./redis_server.ts";

/** Starts a primary server with the name `main`, its replica, and Sentinels that know them and each other. */
async function startWatched(stack: AsyncDisposableStack, count: number) {
  const primary = stack.use(await TestRedis.start());
  const replica = stack.use(await TestRedis.start(["--replicaof", "127.0.0.1", `${primary.port}`]));
  await replica.linked();
  const settings = [
    `sentinel monitor main 127.0.0.1 ${primary.port} ${Math.ceil(count / 2)}`,
    "sentinel failover-timeout main 2000",
  ];
  const starting = Array.from({ length: count }, () => TestRedis.startSentinel(settings));
  const sentinels = (await Promise.all(starting)).map((sentinel) => stack.use(sentinel));
  for (const sentinel of sentinels) {
    const whole = `slaves=1,sentinels=${count}`;
    await until("the Sentinel", async () => (await sentinel.run("INFO", "sentinel")).includes(whole));
  }
  return { primary, replica, sentinels };
}

function addressAt({ port }: TestRedis, path = "main/app", login = ""): string {
  return `redis+sentinel://${login}127.0.0.1:${port}/${path}`;
}

Deno.test("a subscriber and a hub continue when the primary server and the named Sentinel are killed", async () => {
  await using stack = new AsyncDisposableStack();
  const { primary, replica, sentinels: [named, ...others] } = await startWatched(stack, 3);
  const address = `redis+sentinel://127.0.0.1:${await freePort()},127.0.0.1:${named.port}/main/app`;
  const bus = stack.use(new RedisBus(address));
  const hub = stack.use(await startHub(address));
  const client = stack.use(await openRawBus(hub.url));
  const subscriptions = [bus, client].map((bus) => stack.use(bus.subscribe("n", REJECT_ON_LOSS)));
  await Promise.all(subscriptions.map(({ ready }) => ready));
  const texts = Array.from({ length: 20 }, (_, number) => `${number}`);
  await Promise.all(texts.slice(0, 10).map((text) => bus.publish("n", text)));
  await primary.replicatedTo(replica);

  await Promise.all([primary.kill(), named.kill()]);
  const waiting = Promise.all(texts.slice(10, 19).map((text) => bus.publish("n", text)));
  // From the start, so short a time could cause an early failover on a busy machine.
  for (const sentinel of others) await sentinel.run("SENTINEL", "SET", "main", "down-after-milliseconds", "1000");
  await within(waiting, "the acknowledgements");
  await client.publish("n", "19");

  for (const events of subscriptions) assert.deepEqual(await takeTexts(events, 20), texts);
  assert.deepEqual(await takeTexts(bus.subscribe("n", { from: "start" }), 20), texts);
  assert.equal(await replica.run("XLEN", "app"), "20");
});

Deno.test("a hub fails over to a replica that has joined after its start", async () => {
  await using primary = await TestRedis.start();
  await using sentinel = await TestRedis.startSentinel([`sentinel monitor main 127.0.0.1 ${primary.port} 1`]);
  await until("the Sentinel", async () => /^flags\nmaster$/m.test(await sentinel.run("SENTINEL", "MASTER", "main")));
  await using hub = await startHub(addressAt(sentinel));
  await using client = await openRawBus(hub.url);
  await using events = client.subscribe("n", REJECT_ON_LOSS);
  await events.ready;
  await client.publish("n", "1");

  await using replica = await TestRedis.start(["--replicaof", "127.0.0.1", `${primary.port}`]);
  await replica.linked();
  // Otherwise the Sentinel looks for new replicas only every ten seconds.
  await sentinel.run("SENTINEL", "DEBUG", "INFO-PERIOD", "500");
  await until("the failover", async () => await sentinel.run("SENTINEL", "FAILOVER", "main") === "OK");
  await primary.kill();

  await within(client.publish("n", "2"), "the acknowledgement");
  assert.deepEqual(await takeTexts(events, 2), ["1", "2"]);
  assert.equal(await replica.run("XLEN", "app"), "2");
});

Deno.test("subscribers of a stream and of channels leave a primary server that the Sentinel has replaced", async () => {
  await using stack = new AsyncDisposableStack();
  const { replica, sentinels: [sentinel] } = await startWatched(stack, 1);
  const [stream, channels] = ["main/app", "main"].map((path) => stack.use(new RedisBus(addressAt(sentinel, path))));
  let gaps = 0;
  await using events = stream.subscribe("n", REJECT_ON_LOSS);
  await using messages = channels.subscribe("n", { onGap: () => gaps++ });
  await Promise.all([events.ready, messages.ready]);
  const message = takeTexts(messages, 1);
  await until("the failover", async () => await sentinel.run("SENTINEL", "FAILOVER", "main") === "OK");
  await until("the gap", () => gaps > 0);
  await replica.run("XADD", "app", "*", "topic", "n", "payload", "1");
  await replica.run("PUBLISH", "n", "2");
  assert.deepEqual([await takeTexts(events, 1), await message], [["1"], ["2"]]);
});

Deno.test("a login is for the primary server, and for a Sentinel that has the user, too", async () => {
  await using server = await TestRedis.start();
  await server.run("ACL", "SETUSER", "me", "on", ">secret", "+@all", "~*");
  await using sentinel = await TestRedis.startSentinel([`sentinel monitor main 127.0.0.1 ${server.port} 1`]);
  await until("the Sentinel", async () => /^flags\nmaster$/m.test(await sentinel.run("SENTINEL", "MASTER", "main")));
  const publish = async (login: string) => {
    await using bus = new RedisBus(addressAt(sentinel, "main/2/app", login));
    await bus.publish("n", "");
  };
  await publish("me:secret@");
  const document = Deno.readTextFileSync(new URL("../../../../docs/stores/redis.md", import.meta.url));
  const [, rights = ""] = /^echo "ACL SETUSER ollie (.*)" \| redis-cli -p 26379$/m.exec(document) ?? [];
  assert.equal(await sentinel.run("ACL", "SETUSER", "me", ...rights.split(" ")), "OK");
  await sentinel.run("ACL", "SETUSER", "default", "off");
  await publish("me:secret@");
  assert.equal(await server.run("-n", "2", "XLEN", "app"), "2");
  await assert.rejects(publish("me:wrong@"), /refuses this login/);
});

Deno.test("an address that does not fit its server gets an error with the address to write", async () => {
  await using server = await TestRedis.start();
  await using sentinel = await TestRedis.startSentinel([`sentinel monitor main 127.0.0.1 ${server.port} 1`]);
  const endings = {
    [sentinel.url("app")]: `is a Sentinel; write ${addressAt(sentinel)}`,
    [sentinel.url("2/app")]: `is a Sentinel; write ${addressAt(sentinel, "main/2/app")}`,
    [addressAt(sentinel, "other/app")]: `knows no primary server named other; write ${addressAt(sentinel)}`,
    [addressAt(server)]: "is not a Sentinel; name a Sentinel, or write redis://HOST:PORT/KEY",
    [`redis://127.0.0.1:${server.port},localhost:1/app`]: "is not in a cluster; name only one server",
  };
  for (const [address, ending] of Object.entries(endings)) {
    await using bus = new RedisBus(address);
    await assert.rejects(
      bus.publish("n", ""),
      ({ message }: Error) => message.endsWith(ending) || assert.fail(message),
    );
  }
});

Deno.test("a bus asks the other Sentinels when the named one cannot reach the primary server", async () => {
  await using stack = new AsyncDisposableStack();
  const { primary, sentinels: [named] } = await startWatched(stack, 3);
  // Only this Sentinel gets errors in reply to its pings, so the others do not agree to a failover.
  await primary.run("ACL", "SETUSER", "mute", "on", ">secret");
  const settings = ["auth-user", "mute", "auth-pass", "secret", "down-after-milliseconds", "100"];
  await named.run("SENTINEL", "SET", "main", ...settings);
  await until("the Sentinel", async () => /s_down/.test(await named.run("SENTINEL", "MASTER", "main")));
  await using bus = new RedisBus(addressAt(named));
  await bus.publish("n", "");
  assert.equal(await primary.run("XLEN", "app"), "1");
});
