/** A client learns nothing of events that it may not read, and not where the bus of its server is. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { RawWebSocket } from "../../servers/hub/raw_websocket.ts";
import { OLLIE, ollie, Running, shell, succeed } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { parsePort, startServers } from "../../support/all_servers.ts";

Deno.test("an announcement shows a job only when the client may read the job's event", async (test) => {
  using directory = temporaryDirectory();
  const [bus, tokens] = [`${directory.path}/a`, `${directory.path}/tokens`];
  const rights = { any: "sub=>", some: "sub=ollie.job.> sub=public.>", ends: "sub=ollie.job.>", plain: "sub=public.>" };
  const lines = Object.entries(rights).map(([name, right]) => `${name}-token ${name} ${right} work=g\n`);
  Deno.writeTextFileSync(tokens, lines.join(""), { mode: 0o600 });
  await using servers = await startServers("--tokens", tokens, "--9p-anonymous", bus);
  const address = (name: string) => servers.hub.replace("http://", `ws://:${name}-token@`);
  const get = async (name: string, url: string) =>
    await (await fetch(url, { headers: { authorization: `Bearer ${name}-token` } })).text();

  await using live = await Running.sub("-m", "-f", "json", "-e", "ollie.job.>", "-e", "public.end", address("some"));
  const topics = ["direct:bob", "public.a", "secret.a"];
  for (const topic of topics) await succeed("pub", "-d", "x", bus, topic);
  const command = ["sh", "-c", 'echo "failure of $OLLIE_TOPIC" >&2; exit 1'];
  await using ends = await Running.sub("-m", "-f", "{topic}", "-e", "ollie.job.>", bus);
  await using _worker = new Running([
    ...OLLIE,
    "work",
    "-g",
    "g",
    ...topics.flatMap((topic) => ["-e", topic]),
    "--announce",
    "--retries",
    "0",
    bus,
    "--",
    ...command,
  ]);
  await ends.stdout.take(topics.length);
  await succeed("pub", "-d", "x", bus, "public.end");
  const findShown = (text: string) => topics.filter((topic) => text.includes(topic));

  await test.step("live events", async () => {
    const received = (await live.stdout.take(2)).map((line) => JSON.parse(line ?? ""));
    assert.deepEqual(received.map(({ topic, payload }) => payload.topic ?? topic), ["public.a", "public.end"]);
  });
  for (
    const [name, shown] of [["any", topics.slice(1)], ["some", ["public.a"]], ["ends", []], ["plain", []]] as const
  ) {
    await test.step(`stored events with ${rights[name]}`, async () => {
      const texts = [
        (await ollie(["events", "-e", "ollie.job.>", address(name)])).stdout,
        await get(name, `${servers.hub}/sub/ollie.job.g.dead?replay=all&until=now`),
        await get(name, `${servers.ntfy}/ollie.job.g.dead/json?poll=1`),
      ];
      assert.deepEqual(texts.map(findShown), [shown, shown, shown]);
      const last = await get(name, `${servers.hub}/last/ollie.job.g.dead`);
      assert.deepEqual(findShown(last), name === "any" ? ["secret.a"] : []);
    });
  }
  await test.step("the list of jobs", async () => {
    assert.deepEqual(findShown(await get("any", `${servers.hub}/work/g`)), topics.slice(1));
    assert.deepEqual(findShown(await get("plain", `${servers.hub}/work/g`)), ["public.a"]);
  });
  await test.step("the announcement of a private job has only its state", async () => {
    const first = await succeed("events", "-c", "1", "-e", "ollie.job.>", bus);
    assert.deepEqual(JSON.parse(first), { group: "g", state: "dead", chain: ["g"] });
  });
  await test.step("a client that may read only some announcements learns of a gap", async () => {
    const resume = () => ollie(["sub", "--all", "--cursor", `${bus}.cursor`, "-e", "ollie.job.>", address("some")]);
    await resume();
    await succeed("pub", "-d", "{}", bus, "ollie.job.g.done");
    await succeed("prune", "-e", "ollie.job.>", "--older-than", "1ms", bus);
    assert.match((await resume()).stderr, /were removed before they were read/);
  });
});

Deno.test("no interface names the path of the bus when it reports a gap or an error", async (test) => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/my hidden bus`;
  await using bus = new DirectoryBus(path);
  await bus.publish("t", "x");
  const { id } = await bus.publish("large", "x");
  Deno.truncateSync(`${path}/events/${id}`, 11 * 1024 * 1024);
  await using servers = await startServers(path);
  const { hub, ninep } = servers;
  const check = async (name: string, command: string, expected: RegExp) => {
    await test.step(name, async () => {
      const { stdout } = await shell(`{ ${command}; } 2>&1`);
      assert.match(stdout, expected);
      assert.doesNotMatch(stdout, new RegExp(`hidden|${directory.path}`));
    });
  };
  const ws = hub.replace("http", "ws");
  const unknown = /its index does not know the subscriber's position/;
  await check("a position in a stream", `curl -s '${hub}/sub/t?after=zzz.5&until=now'`, unknown);
  await check("a position in NDJSON", `curl -s '${hub}/sub/t?after=zzz.5&until=now&format=ndjson'`, unknown);
  await check("a position over 9P", `echo 't after=zzz.5 until=now' | ollie 9p -a ${ninep} rdwrs event`, unknown);
  await test.step("a position over WebSocket", async () => {
    using client = await RawWebSocket.connect(parsePort(hub));
    await client.say({ type: "__subscribe", payload: { topic: "t", after: "zzz.5" } });
    let frame;
    while (!(frame = await client.text()).includes("__gap"));
    assert.match(JSON.parse(frame).payload.reason, /^its index does not know/);
  });
  const unreadable = /cannot read the event .* in the bus: its payload has/;
  await check("an event over WebSocket", `ollie events -e large ${ws}`, unreadable);
  await check("an event over HTTP", `curl -s ${hub}/last/large`, unreadable);
  await check("an event over 9P", `ollie events -e large ${ninep}`, unreadable);
});

Deno.test("a remedy that names a route of the hub reaches a WebSocket client unchanged", async () => {
  using directory = temporaryDirectory();
  const [tokens, secret] = [`${directory.path}/tokens`, `${directory.path}/secret`];
  Deno.writeTextFileSync(secret, "a-secret-for-this-test");
  const addToken = async (...args: string[]) =>
    (await succeed("token", "add", tokens, "ann", "--pub", "a.>", ...args)).trim();
  const [ordinary, signed] = [await addToken(), await addToken("--secret-file", secret)];
  await using servers = await startServers("--tokens", tokens, "--9p-anonymous", `${directory.path}/bus`);
  const socket = new WebSocket(servers.hub.replace("http", "ws"), ["ollie.v1", `ollie.token.${ordinary}`]);
  socket.onopen = () => socket.send(JSON.stringify({ type: "__authenticate", payload: { token: signed }, ref: 1 }));
  const answer = await new Promise<string>((resolve) => socket.onmessage = ({ data }) => resolve(data));
  socket.close();
  await new Promise((resolve) => socket.onclose = resolve);
  assert.match(answer, /send them to POST \/pub\/TOPIC of a hub/);
});
