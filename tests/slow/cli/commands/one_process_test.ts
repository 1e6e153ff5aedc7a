/** `ollie hub` with `--9p`, `--mqtt` and `--ntfy`: one process, with a client of each protocol. */
import assert from "node:assert/strict";
import { exportJWK, generateKeyPair, SignJWT } from "jose";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import { RawWebSocket } from "../../../servers/hub/raw_websocket.ts";
import { TestClient } from "../../../servers/mqtt/mqtt_client.ts";
import { within } from "../../../support/deadline.ts";
import { end, Lines, OLLIE, ollie, Running } from "../../../support/ollie.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";

/** Starts a hub with all interfaces, and returns their addresses. */
async function startAll(ninepAt: string, ...args: string[]) {
  const running = new Running([...OLLIE, "hub", "-l", "0", "--9p", ninepAt, "--mqtt", "0", "--ntfy", "0", ...args]);
  const next = () => running.listening();
  const addresses = { hub: await next(), ninep: await next(), mqtt: await next(), ntfy: await next() };
  return { running, ...addresses, [Symbol.asyncDispose]: () => running[Symbol.asyncDispose]() };
}

/** Subscribes as a client of ntfy, and returns the lines of the response. */
async function followNtfy(url: string, headers: HeadersInit = {}): Promise<Lines> {
  const { body, status } = await fetch(`${url}/color/raw`, { headers });
  assert(status === 200 && body !== null);
  const lines = new Lines(body);
  assert.equal(await lines.next(), "");
  return lines;
}

async function post(url: string, body: string, headers: HeadersInit = {}): Promise<number> {
  const response = await fetch(url, { method: "POST", body, headers });
  await response.text();
  return response.status;
}

function awaitClose({ client }: TestClient): Promise<void> {
  return within(new Promise((resolve) => client.once("close", () => resolve())), "the end of the connection");
}

for (const kind of ["a directory", "mem:"]) {
  Deno.test(`each interface of a hub on ${kind} reads the events of all four, until SIGTERM stops all`, async () => {
    using directory = temporaryDirectory();
    const socket = `${directory.path}/s`;
    await using all = await startAll(`unix:${socket}`, kind === "mem:" ? kind : `${directory.path}/bus`);
    await using hub = await openRawBus(all.hub.replace("http", "ws"));
    await using ninep = await openRawBus(all.ninep);
    await using mqtt = await TestClient.connect(all.mqtt);
    const subscriptions = [hub.subscribe("color"), ninep.subscribe("color")];
    await Promise.all([...subscriptions.map(({ ready }) => ready), mqtt.client.subscribeAsync("color")]);
    const ntfy = await followNtfy(all.ntfy);

    const publishers = {
      red: () => hub.publish("color", "red"),
      green: () => ninep.publish("color", "green"),
      blue: () => mqtt.client.publishAsync("color", "blue", { qos: 1 }),
      white: () => post(`${all.ntfy}/color`, "white"),
    };
    for (const [color, publish] of Object.entries(publishers)) {
      await publish();
      for (const subscription of subscriptions) assert.equal((await subscription.next()).value?.text(), color);
      assert.deepEqual([(await mqtt.next()).text, await ntfy.next()], [color, color]);
    }

    const closing = awaitClose(mqtt);
    assert.deepEqual(await end(all.running), []);
    await closing;
    assert.deepEqual(await ntfy.rest(), []);
    assert(!exists(socket));
  });
}

Deno.test("a revoked token ends its connections to the hub, MQTT and ntfy", async () => {
  using directory = temporaryDirectory();
  const file = `${directory.path}/tokens`;
  Deno.writeTextFileSync(file, "a alice all\nb bob all\n");
  await using all = await startAll(`unix:${directory.path}/s`, "--tokens", file);
  const [alice, bob] = ["a", "b"].map((token) => ({ Authorization: `Bearer ${token}` }));
  await assert.rejects(TestClient.connect(all.mqtt));
  assert.equal(await post(`${all.ntfy}/color`, "red"), 401);
  using socket = await RawWebSocket.connect(Number(new URL(all.hub).port), { headers: bob });
  await using mqtt = await TestClient.connect(all.mqtt, { username: "bob", password: "b" });
  const ntfy = await followNtfy(all.ntfy, bob);
  const closing = awaitClose(mqtt);

  Deno.writeTextFileSync(file, "a alice all\n");
  all.running.signal("SIGHUP");
  assert.equal((await socket.ending())?.code, 4401);
  await closing;
  await ntfy.rest();
  assert.equal(await post(`${all.ntfy}/color`, "red", bob), 401);
  assert.equal(await post(`${all.ntfy}/color`, "red", alice), 200);
});

Deno.test("MQTT and ntfy have the hub's JSON Web Tokens, origins, limits and log", async () => {
  using directory = temporaryDirectory();
  const { publicKey, privateKey } = await generateKeyPair("ES256");
  const keys = `${directory.path}/keys`;
  Deno.writeTextFileSync(keys, JSON.stringify({ keys: [await exportJWK(publicKey)] }));
  const token = await new SignJWT({ sub: "ann", aud: "bus", ollie: "pub=color" })
    .setProtectedHeader({ alg: "ES256" }).setExpirationTime("1h").sign(privateKey);
  await using all = await startAll(
    "0",
    ...["--9p-anonymous", "--jwks", keys, "--jwt-audience", "bus"],
    ...["--allow-origin", "https://a.example", "--max-message", "1K", "-v"],
  );
  const from = (origin: string) => ({ origin, authorization: `Bearer ${token}` });
  assert.equal(await post(`${all.ntfy}/color`, "red", from("https://a.example")), 200);
  assert.equal(await post(`${all.ntfy}/color`, "red", from("https://b.example")), 403);
  assert.match(await all.running.stderr.next() ?? "", /^ollie hub: ntfy: .*b\.example/);
  assert.equal(await post(`${all.ntfy}/color`, "r".repeat(1025), from("https://a.example")), 413);
  await using mqtt = await TestClient.connect(all.mqtt, { username: "ann", password: token });
  await mqtt.client.publishAsync("color", "red", { qos: 1 });
  // The operator has insisted on this.
  await using ninep = await openRawBus(all.ninep);
  await ninep.publish("other", "red");
});

Deno.test("the hub's 9P socket has the mode of --9p-mode, and replaces that of a killed hub", async () => {
  using directory = temporaryDirectory();
  const socket = `${directory.path}/s`;
  for (const [mode, ...args] of [["600"], ["660", "--9p-mode", "660"]]) {
    await using _killed = await startAll(`unix:${socket}`, ...args);
    assert.equal(((Deno.statSync(socket).mode ?? 0) & 0o777).toString(8), mode);
  }
});

Deno.test("a hub exits with 1 and leaves no socket if one of its ports is in use", async () => {
  using directory = temporaryDirectory();
  await using other = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, () => new Response());
  await Promise.all(["--9p", "--mqtt", "--ntfy"].map(async (option) => {
    const socket = `unix:${directory.path}/${option}`;
    const { code, stderr } = await ollie(["hub", "-l", "0", "--9p", socket, option, `${other.addr.port}`]);
    assert.equal(code, 1);
    assert.match(
      stderr,
      new RegExp(`^ollie hub: cannot listen at \\S+:${other.addr.port}: address already in use; .* another port\n$`),
    );
  }));
  assert.deepEqual([...Deno.readDirSync(directory.path)], []);
});

Deno.test("a hub refuses interfaces that do not go with its other options", async () => {
  const cases: [args: string, error: RegExp][] = [
    ["--9p 5640 --tokens t", /beside --tokens: 9P has no tokens.*--9p unix:PATH.*--9p-anonymous/],
    ["--9p unix:s --9p 5640 --jwks k --jwt-audience a", /9P at tcp:127\.0\.0\.1:5640 beside --jwks/],
    ["--mqtt 0.0.0.0:1883", /other machines can reach 0\.0\.0\.0/],
    ["--ntfy 8080", /cannot listen at tcp:127\.0\.0\.1:8080 twice/],
    ["--9p unix:s unix:s", /cannot serve unix:s at its own address/],
    ["--reuse-port --mqtt 1883", /cannot use --reuse-port with --mqtt/],
    ["--9p-mode 660", /--9p-mode needs --9p/],
  ];
  await Promise.all(cases.map(async ([args, error]) => {
    const { code, stderr } = await ollie(["hub", ...args.split(" ")]);
    assert.match(stderr, error);
    assert.equal(code, 2);
  }));
});
