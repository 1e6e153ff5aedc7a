/** `ollie hub` as a user runs it: how it starts, which faults it survives, and how it stops. */
import assert from "node:assert/strict";
import { getBundleArguments } from "../../../../tools/release/program.ts";
import { BytesReader, writeAll } from "../../../servers/hub/bytes_reader.ts";
import { EventStream } from "../../../servers/hub/event_stream.ts";
import { HubProcess, hubWithTokens } from "../../../servers/hub/hub_process.ts";
import { OPCODE, RawWebSocket } from "../../../servers/hub/raw_websocket.ts";
import { BUNDLE } from "../../../support/bundle.ts";
import { until } from "../../../support/deadline.ts";
import { OLLIE, ollie, Running, shell, startServer } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

for (const [signal, status] of [["SIGTERM", 0], ["SIGINT", "SIGINT"]] as const) {
  Deno.test(`${signal} makes the hub send all queued events, close every connection with 1001, and exit`, async () => {
    using directory = temporaryDirectory();
    await using hub = await HubProcess.start(directory.path);
    using peer = await RawWebSocket.connect(hub.port);
    using other = await RawWebSocket.connect(hub.port);
    await other.agree();
    await peer.subscribe("color");
    await using stream = await EventStream.open(`${hub.url}/sub/color`);
    using half = await Deno.connect({ hostname: "127.0.0.1", port: hub.port });
    await writeAll(half, new TextEncoder().encode("GET / HTTP/1.1\r\nHost: local"));
    await peer.say({ type: "color", payload: "red" });
    assert.equal((await peer.hear()).payload, "red");
    hub.running.signal(signal);
    assert.equal((await peer.ending())?.code, 1001);
    assert.equal((await other.ending())?.code, 1001);
    assert.equal(JSON.parse((await stream.event()).data).payload, "red");
    assert.equal(await stream.next(), undefined);
    const { signal: endedBy, code } = await hub.running.status;
    assert.equal(endedBy ?? code, status);
    assert.deepEqual(await hub.running.stderr.rest(), []);
    await assert.rejects(RawWebSocket.connect(hub.port));
  });
}

Deno.test("the hub prints its address, and reports why it cannot listen", async () => {
  await using hub = await HubProcess.start();
  assert.match(hub.url, /^http:\/\/127\.0\.0\.1:[1-9]\d*$/);
  await using ipv6 = await HubProcess.start("-l", "[::1]:0");
  assert.match(ipv6.url, /^http:\/\/\[::1\]:[1-9]\d*$/);
  assert.equal(await (await fetch(`${ipv6.url}/healthz`)).text(), "ok\n");
  const nowhere = await ollie(["hub", "--listen", "0", "unix:/nothing/here"]);
  assert.deepEqual([nowhere.code, nowhere.stderr], [
    1,
    "ollie hub: cannot connect to unix:/nothing/here: no such file or directory\n",
  ]);
  using directory = temporaryDirectory();
  Deno.writeTextFileSync(`${directory.path}/file`, "");
  const noDirectory = await ollie(["hub", "--listen", "0", `${directory.path}/file`]);
  assert.equal(noDirectory.code, 1);
  assert.match(noDirectory.stderr, /^ollie hub: cannot make the bus \S+: .*[a-z]\n$/);
});

Deno.test("a wrong command line is refused with the reason", async () => {
  for (
    const [args, message] of [
      [["a", "b"], 'unexpected argument "b"'],
      [["8080"], "8080 is not a bus: to listen there, write --listen 8080"],
      [
        ["--listen", "localhost"],
        "--listen takes HOST:PORT or PORT (65535 at most), such as 8080, 0.0.0.0:8080 (every address) or [::1]:8080, " +
        'not "localhost"',
      ],
      [
        ["--listen", "localhost:65536"],
        "--listen takes HOST:PORT or PORT (65535 at most), such as 8080, 0.0.0.0:8080 (every address) or [::1]:8080, " +
        'not "localhost:65536"',
      ],
      [
        ["--listen", "::1:8080"],
        "--listen takes HOST:PORT or PORT (65535 at most), such as 8080, 0.0.0.0:8080 (every address) or [::1]:8080, " +
        'not "::1:8080"',
      ],
      [["--max-buffer", "0"], "--max-buffer takes a number of bytes"],
      [["--max-message", "1X"], "--max-message takes a number of bytes"],
      [["--max-connections", "0"], "--max-connections takes a whole number from 1"],
      [["--max-subscriptions", "many"], "--max-subscriptions takes a whole number from 1"],
      [["--lisen", "0"], "did you mean --listen?"],
    ] as const
  ) {
    const { code, stderr } = await ollie(["hub", ...args]);
    assert.equal(code, 2, stderr);
    assert(stderr.includes(message), stderr);
  }
  const { code, stdout } = await ollie(["hub", "--help"]);
  assert.equal(code, 0);
  assert.match(stdout, /ollie hub \/tmp\/a/);
});

Deno.test("the hub limits the number of WebSockets and streams together, and a closed one makes room", async () => {
  await using hub = await HubProcess.start("--max-connections", "2");
  using first = await RawWebSocket.connect(hub.port);
  const second = await EventStream.open(`${hub.url}/sub/color`);
  const full = /^(HTTP\/1\.1 )?503.*: too many connections: this hub accepts 2; retry later$/;
  await assert.rejects(RawWebSocket.connect(hub.port), { message: full });
  await assert.rejects(EventStream.open(`${hub.url}/sub/color`), { message: full });
  const response = await fetch(`${hub.url}/sub/color`);
  assert.equal(response.headers.get("retry-after"), "5");
  await response.body?.cancel();
  // A single request is not counted as a connection.
  assert.equal(
    (await fetch(`${hub.url}/pub/color`, { method: "POST", body: "red" }).then((r) => r.text())).length > 0,
    true,
  );
  await second[Symbol.asyncDispose]();
  await hub.untilMetric("streams", 0);
  const third = await RawWebSocket.connect(hub.port);
  await third.send({ opcode: OPCODE.close });
  await third.ending();
  third[Symbol.dispose]();
  await hub.untilMetric("sockets", 1);
  using fourth = await RawWebSocket.connect(hub.port);
  await fourth.subscribe("color");
  await first.subscribe("color");
});

// Under Landlock, as in the executable, it exits instead.
Deno.test("the hub of the bundle continues when its directory is removed and created again", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  await using hub = new Running([
    Deno.execPath(),
    "run",
    "--quiet",
    ...getBundleArguments(BUNDLE),
    "hub",
    "-l",
    "0",
    path,
  ]);
  using peer = await RawWebSocket.connect(Number(new URL(await hub.listening()).port));
  await peer.subscribe("n");
  const heard: unknown[] = [];
  const hear = async (count: number) => {
    for (const { type, payload } of await peer.take(count)) {
      if (type === "n") heard.push(payload);
      else if (/does not know the subscriber's position/.test(JSON.stringify(payload))) heard.push("gap");
    }
  };
  for (let round = 0; round < 3; round++) {
    await shell(`ollie pub -d ${round} ${path} n`);
    await hear(round === 0 ? 1 : 2);
    Deno.removeSync(path, { recursive: true });
  }
  // The hub creates the directory again when it publishes.
  await peer.say({ type: "n", payload: 3, ref: 1 });
  await hear(3);
  await shell(`ollie pub -d 4 ${path} n`);
  await hear(1);
  assert.deepEqual(heard, [0, "gap", 1, "gap", 2, "gap", 3, 4]);
  assert.deepEqual(await peer.settled(), []);
});

Deno.test("a hub reports to all clients that the server of its bus is gone, also to new ones", async () => {
  using directory = temporaryDirectory();
  const socket = `unix:${directory.path}/s`;
  // The bus keeps no events, so the hub cannot resume.
  const first = await startServer("--listen", socket);
  await using hub = await HubProcess.start(socket);
  using before = await RawWebSocket.connect(hub.port);
  await before.subscribe("n");
  await first.running[Symbol.asyncDispose]();
  assert.deepEqual(await before.ending(), {
    code: 1013,
    reason: "the hub may have missed events of its bus: connect again, and resume",
  });
  using meanwhile = await RawWebSocket.connect(hub.port);
  assert.deepEqual(await meanwhile.ending(), {
    code: 1013,
    reason: "the hub cannot reach its bus: connect again later",
  });
  await using _second = (await startServer("--listen", socket)).running;
  let after: RawWebSocket | undefined;
  await until("the hub's return", async () => {
    const peer = await RawWebSocket.connect(hub.port);
    try {
      await peer.subscribe("n");
      after = peer;
      return true;
    } catch {
      peer[Symbol.dispose]();
      return false;
    }
  });
  assert(after);
  using _after = after;
  await shell(`ollie pub -d 1 ${socket} n`);
  assert.equal((await after.hear()).payload, 1);
});

Deno.test("--verbose logs clients that connect, leave or are refused, and escapes their names", async () => {
  using directory = temporaryDirectory();
  Deno.writeTextFileSync(`${directory.path}/tokens`, "t al\x1b[31mice all");
  await using hub = await HubProcess.start("-v", "--tokens", `${directory.path}/tokens`);
  {
    using _ = await RawWebSocket.connect(hub.port, { protocols: ["ollie.token.t"] });
    assert.equal(await hub.running.stderr.next(), 'ollie hub: connection 1 ("al\\u001b[31mice") has come');
  }
  assert.equal(await hub.running.stderr.next(), 'ollie hub: connection 1 ("al\\u001b[31mice") has gone');
  // A browser does not show its user why a page was refused.
  const response = await fetch(`${hub.url}/healthz`, { headers: { origin: "http://localhost:3000" } });
  assert.equal(response.status, 403);
  assert.equal(await hub.running.stderr.next(), `ollie hub: refused a request: ${(await response.text()).trim()}`);
});

Deno.test("--verbose logs why the hub refuses a stream, a line of a batch, a WebSocket, or a message on one", async () => {
  using directory = temporaryDirectory();
  await using hub = await hubWithTokens(directory.path, "-v");
  const expectRefusal = async (reason: RegExp) =>
    assert.match(
      await hub.running.stderr.next() ?? "",
      new RegExp(`^ollie hub: refused a request: .*${reason.source}`),
    );
  const headers = { authorization: "Bearer l1mited", "content-type": "application/x-ndjson" };
  for (
    const [path, init, reason] of [
      ["/sub/secret", {}, /may not subscribe to "secret"/],
      ["/sub/color?sinse=1h", {}, /unknown parameter "sinse"/],
      ["/work/mail", { method: "POST" }, /may not work/],
      ["/metrics", {}, /may not read/],
      ["/pub", { method: "POST", body: '{"topic":"color","payload":1}\n'.repeat(2) }, /may not publish/],
    ] as const
  ) {
    await (await fetch(`${hub.url}${path}`, { headers, ...init })).body?.cancel();
    await expectRefusal(reason);
  }
  await assert.rejects(RawWebSocket.connect(hub.port, { protocols: ["ollie.token.wrong"] }));
  await expectRefusal(/does not know that token/);
  using peer = await RawWebSocket.connect(hub.port, { protocols: ["ollie.token.l1mited"] });
  assert.match(await hub.running.stderr.next() ?? "", /has come$/);
  await peer.say({ type: "__subscribe", payload: { topic: "secret" } });
  await expectRefusal(/may not subscribe to "secret"/);
  await peer.say({ type: "color", payload: "red" });
  await expectRefusal(/may not publish/);
  await peer.say({ type: `__${"x".repeat(100_000)}`, payload: 1 });
  await expectRefusal(/"__x{900,1000}$/);
});

Deno.test("the hub drops the permissions that it does not need once it listens", async () => {
  using directory = temporaryDirectory();
  await using hub = await HubProcess.start(directory.path);
  using peer = await RawWebSocket.connect(hub.port);
  // Clients can still connect.
  await peer.subscribe("color");
  assert.match(await (await fetch(hub.url)).text(), /<title>/);
  await using reader = new Running([...OLLIE, "sub", "-m", "-c", "1", directory.path]);
  let line: string | undefined;
  const reading = reader.stdout.next().then((next) => line = next);
  await until("an event", async () => {
    await (await fetch(`${hub.url}/pub/color`, { method: "POST", body: "red\n" })).text();
    return line !== undefined;
  });
  assert.equal(await reading, "red");
});

Deno.test("the hub answers requests on one connection in turn", async () => {
  await using hub = await HubProcess.start();
  using connection = await Deno.connect({ hostname: "127.0.0.1", port: hub.port });
  const reader = new BytesReader(connection);
  const host = `Host: localhost:${hub.port}`;
  const request = (line: string, ...more: string[]) => [line, host, ...more, "", ""].join("\r\n");
  await writeAll(
    connection,
    new TextEncoder().encode([
      request("GET /healthz HTTP/1.1"),
      `${request("POST /pub/color HTTP/1.1", "Content-Length: 3")}red`,
      request("GET /nothing HTTP/1.1"),
      request("GET /healthz HTTP/1.1"),
    ].join("")),
  );
  const statuses = [];
  for (let i = 0; i < 4; i++) {
    const head = await reader.takeUntil("\r\n\r\n") ?? "";
    statuses.push(Number(head.split(" ")[1]));
    await reader.take(Number(/^content-length: (\d+)/mi.exec(head)?.[1]));
  }
  assert.deepEqual(statuses, [200, 200, 404, 200]);
});

Deno.test("ollie hub names its transport, which is ws where strangers can reach it", async () => {
  const cases = [
    ["deno", "-l", "0"],
    ["ws", "-l", "0", "--transport", "ws"],
    ["ws", "-l", "0", "--trust-proxy", "127.0.0.1", "--anonymous"],
    ["ws", "-l", "0.0.0.0:0", "--anonymous"],
    ["deno", "-l", "0.0.0.0:0", "--anonymous", "--transport", "deno"],
  ];
  await Promise.all(cases.map(async ([transport, ...args]) => {
    await using hub = new Running([...OLLIE, "hub", ...args]);
    await hub.stderr.next();
    const [, port, named] =
      /^ollie hub: listening on \S+:(\d+) \(transport (\w+)\)$/.exec(await hub.stderr.next() ?? "") ?? [];
    assert.equal(named, transport);
    // Only Deno's own server takes HTTP/2 without TLS.
    using client = Deno.createHttpClient({ http1: false, http2: true });
    const health = await fetch(`http://127.0.0.1:${port}/healthz`, { client }).then((got) => got.text(), () => "none");
    assert.equal(health, transport === "deno" ? "ok\n" : "none");
  }));
});
