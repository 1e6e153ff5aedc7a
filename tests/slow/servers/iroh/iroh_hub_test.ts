/** A hub over Iroh: its clients are processes of their own, and QUIC goes over the loopback interface. */
import assert from "node:assert/strict";
import "../../../../lib/servers/iroh/mod.ts";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import { ollie, Running, succeed } from "../../../support/ollie.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";
import { startIrohHub, takeUdpPort } from "../../../servers/iroh/iroh_hub.ts";

Deno.test("a subscriber over Iroh receives the same events as one over WebSocket", async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/bus`;
  await using hub = await startIrohHub([bus]);
  const webSocket = hub.url.replace("http", "ws");
  await succeed("pub", "-d", "stored", bus, "color");
  await using overIroh = await Running.sub("-m", "-H", "-f", "json", hub.address);
  await using overWebSocket = await Running.sub("-m", "-H", "-f", "json", webSocket);

  await succeed("pub", "-d", "over Iroh", "--header", "a=b", hub.address, "color.one");
  await succeed("pub", "-d", "over WebSocket", webSocket, "color.two");
  await succeed("pub", "-d", "x".repeat(100_000), hub.address, "color.large");

  const received = await overIroh.stdout.take(4);
  assert.deepEqual(received, await overWebSocket.stdout.take(4));
  assert.deepEqual(
    received.map((line) => JSON.parse(line ?? "").payload.slice(0, 14)),
    ["stored", "over Iroh", "over WebSocket", "x".repeat(14)],
  );
});

Deno.test("a hub with tokens refuses a client over Iroh that has none, or a wrong one", async () => {
  using directory = temporaryDirectory();
  const tokens = `${directory.path}/tokens`;
  Deno.writeTextFileSync(tokens, "s3cret alice all\nread bob sub=>\n");
  await using hub = await startIrohHub(["--tokens", tokens, "mem:"]);
  const withToken = (token: string) => hub.address.replace("@", `:${token}@`);
  const publish = async (address: string) => {
    const { code, stderr } = await ollie(["pub", "-d", "red", address, "color"]);
    return [code, stderr.replace(/iroh:\S+/, "HUB")];
  };
  assert.deepEqual(await publish(withToken("s3cret")), [0, ""]);
  const refused = "ollie pub: cannot connect to HUB the hub";
  assert.deepEqual(await publish(hub.address), [
    1,
    `${refused} requires a token, and none was given (401); in the address, write :TOKEN@ before the host\n`,
  ]);
  assert.deepEqual(await publish(withToken("guess")), [1, `${refused} does not accept the token (401)\n`]);
  const [code, stderr] = await publish(withToken("read"));
  assert.equal(code, 1);
  assert.match(String(stderr), /bob may not publish "color"/);
});

Deno.test("ollie link copies events from a hub over Iroh", async () => {
  using directory = temporaryDirectory();
  await using hub = await startIrohHub([`${directory.path}/a`]);
  await using _link = await Running.link(hub.address, `${directory.path}/b`);
  await using copies = await Running.sub("-m", "-f", "text", `${directory.path}/b`);
  await succeed("pub", "-d", "red", hub.address, "color");
  assert.equal(await copies.stdout.next(), "color red");
});

Deno.test("a program works on jobs over Iroh, and ollie jobs lists them", async () => {
  using directory = temporaryDirectory();
  await using hub = await startIrohHub([`${directory.path}/bus`]);
  await using bus = await openRawBus(hub.address);
  await using jobs = bus.work("resize", "image.*", { retries: 0 });
  await jobs.ready;
  await bus.publish("image.one", "1");
  await bus.publish("image.two", "2");
  await (await jobs.next()).value?.ack();
  await (await jobs.next()).value?.retry({ reason: "too large" });
  assert.match(await succeed("jobs", "-g", "resize", hub.address), /dead.*too large/);
  assert.equal(await bus.groups?.drop("resize"), 1);
});

Deno.test("a server refuses a bus over Iroh and names another way", async () => {
  await using hub = await startIrohHub(["mem:"]);
  const { code, stderr } = await ollie(["hub", "--listen", "0", hub.address]);
  assert.equal(code, 1);
  assert.match(stderr, /^ollie hub: cannot use this bus here: .* ollie link, .*\n$/);
});

Deno.test("ollie hub explains why it cannot listen over Iroh", async () => {
  using directory = temporaryDirectory();
  const fails = async (...args: string[]) => {
    const { code, stderr } = await ollie(["hub", "--listen", "127.0.0.1:0", ...args, "mem:"]);
    return `${code} ${stderr}`;
  };
  using taken = takeUdpPort();
  const { port } = taken;
  assert.equal(
    await fails("--iroh", "--iroh-listen", `127.0.0.1:${port}`),
    `1 ollie hub: cannot listen for Iroh at UDP port ${port}: address already in use\n`,
  );
  const key = `${directory.path}/key`;
  Deno.writeTextFileSync(key, "0".repeat(64), { mode: 0o644 });
  assert.equal(
    await fails("--iroh", "--iroh-key", key),
    `1 ollie hub: cannot use the key file ${key}: other users may read it; make a new key, or chmod 600 ${key}\n`,
  );
  assert.match(await fails("--iroh-key", `${directory.path}/new`), /^2 ollie hub: --iroh-key needs --iroh /);
  assert(!exists(`${directory.path}/new`));
  assert.match(await fails("--iroh", "--iroh-relay", "relay"), /^2 ollie hub: --iroh-relay takes a URL such as /);
});
