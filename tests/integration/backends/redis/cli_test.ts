/** The command line on Redis: TLS, contradictory options, and servers that have dropped permissions. */
import assert from "node:assert/strict";
import { startHub } from "../../../servers/hub/running_hub.ts";
import { until } from "../../../support/deadline.ts";
import { ollie, Running, shell, startServer } from "../../../support/ollie.ts";
import { freePort } from "../../../support/ports.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { TestRedis } from "./redis_server.ts";

Deno.test("a hub and a 9P server share the events of Redis", async () => {
  using directory = temporaryDirectory();
  await using server = await TestRedis.start();
  const bus = server.url("app");
  await using hub = await startHub(bus);
  const { running, address } = await startServer("--listen", `unix:${directory.path}/socket`, bus);
  await using _running = running;
  for (const [number, to] of [hub.url, address, bus].entries()) {
    assert.deepEqual((await ollie(["pub", "-d", `${number}`, to, "n"])).stderr, "");
  }
  for (const from of [hub.url, address, bus]) {
    const { stdout, stderr } = await ollie(["events", "-f", "text", from]);
    assert.deepEqual([stdout, stderr], ["n 0\nn 1\nn 2\n", ""], from);
  }
});

Deno.test("ollie sub starts with the oldest event of a stream, but now on channels and at a hub", async () => {
  await using server = await TestRedis.start();
  const bus = server.url("app");
  await using hub = await startHub(bus);
  await ollie(["pub", "-d", "red", bus, "color"]);
  assert.equal((await ollie(["sub", "-e", "color", bus])).stdout, "red");
  for (const address of [hub.url, bus.replace(/\/app$/, "")]) {
    await using subscriber = await Running.sub("-m", "-e", "color", address);
    await ollie(["pub", "-d", "blue", address, "color"]);
    assert.equal(await subscriber.stdout.next(), "blue");
  }
});

Deno.test("ollie uses a Redis server only if it trusts its certificate", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const made = await shell(
    `cd ${path} && openssl req -x509 -newkey rsa:2048 -nodes -keyout ca.key -out ca.pem -days 2 -subj /CN=ca &&
    openssl req -newkey rsa:2048 -nodes -keyout key.pem -out csr.pem -subj /CN=localhost &&
    openssl x509 -req -in csr.pem -CA ca.pem -CAkey ca.key -CAcreateserial -days 2 -out cert.pem \\
      -extfile <(echo "subjectAltName=DNS:localhost")`,
  );
  assert.equal(made.code, 0, made.stderr);
  const port = await freePort();
  const files = ["--tls-cert-file", `${path}/cert.pem`, "--tls-key-file", `${path}/key.pem`];
  await using _server = await TestRedis.start([
    ...["--tls-port", `${port}`, "--tls-auth-clients", "no", "--tls-ca-cert-file", `${path}/ca.pem`],
    ...files,
  ]);
  const publish = ["pub", "-d", "red", `rediss://localhost:${port}/app`, "color"];
  const { code, stderr } = await ollie(publish, { env: { OLLIE_CA: `${path}/ca.pem` } });
  assert.deepEqual([code, stderr], [0, ""]);
  const env = { DENO_TLS_CA_STORE: "", SSL_CERT_FILE: `${path}/ca.pem` };
  assert.equal((await ollie(["events", `rediss://localhost:${port}/app`], { env })).stdout, "red\n");
  await using hub = await startHub(`rediss://localhost:${port}/app`, { args: ["--ca", `${path}/ca.pem`] });
  assert.equal((await ollie(["events", "-f", "text", hub.url])).stdout, "color red\n");
  assert.match(
    (await ollie(publish)).stderr,
    /cannot connect to rediss:\/\/localhost.*its issuer is unknown; to trust it, .* --ca FILE/,
  );
  const plain = await ollie(["pub", "-d", "red", `redis://localhost:${port}/app`]);
  assert.match(plain.stderr, /; if it requires TLS, write rediss in place of redis\n/);
});

Deno.test("options of Redis are refused where they do not apply", async () => {
  const { stderr } = await ollie(["pub", "-d", "red", "--channels", "/tmp/a", "color"]);
  assert.match(stderr, /--channels needs redis:\/\/HOST:PORT\/KEY, not \/tmp\/a/);
  const wrong = await ollie(["pub", "-d", "red", "--channels", "redis://127.0.0.1:1/a/b", "color"]);
  assert.match(wrong.stderr, /"a\/b" is not the key of a stream/);
});

Deno.test("a hub with --retention removes the old events of other publishers from Redis", async () => {
  await using server = await TestRedis.start();
  await using hub = await startHub(server.url(), { args: ["--retention", "keep=2,older-than=7d"] });
  await server.run("XADD", "ollie", "1-0", "topic", "n", "payload", "old");
  await until("the removal by age", async () => await server.run("XLEN", "ollie") === "0");
  for (const text of ["1", "2", "3"]) await server.run("XADD", "ollie", "*", "topic", "n", "payload", text);
  await until("the removal by number", async () => await server.run("XLEN", "ollie") === "2");
  assert.equal((await ollie(["events", "-f", "text", hub.url])).stdout, "n 2\nn 3\n");
});

Deno.test("a hub refuses the rules of --retention that Redis lacks", async () => {
  await using server = await TestRedis.start();
  const refuse = async (rule: string, bus = server.url()) => {
    const { code, stderr } = await ollie(["hub", "-l", "127.0.0.1:0", "--retention", rule, bus]);
    assert.notEqual(code, 0);
    return stderr;
  };
  for (const rule of ["max-bytes=1G", "keep=5,keep-latest", "keep-per-topic=5", "topic=a.>,keep=5"]) {
    assert.match(
      await refuse(rule),
      /^ollie hub: cannot limit the stream "ollie": Redis takes only keep and older-than.*\n$/,
    );
  }
  assert.match(await refuse("keep=5", server.url("")), /--retention and --channels need a stream/);
});

Deno.test("the command line and a hub use a server at a Unix socket", async () => {
  using directory = temporaryDirectory();
  const socket = `${directory.path}/redis.sock`;
  await using server = await TestRedis.start(["--unixsocket", socket]);
  const bus = `redis+unix://${socket}?db=2&key=app`;
  await using hub = await startHub(bus);
  for (const to of [bus, hub.url]) assert.equal((await ollie(["pub", "-d", "red", to, "color"])).stderr, "");
  assert.equal(await server.run("-n", "2", "XLEN", "app"), "2");
  const { stderr } = await ollie(["events", `redis+unix://${socket}2?key=app`]);
  assert.match(stderr, /cannot connect to redis\+unix:.*: there is no such socket/);
  const keyInPath = `redis+unix://${socket}/app`;
  assert.match((await ollie(["pub", "-d", "red", keyInPath, "color"])).stderr, /a key follows its path as \?key=KEY/);
  assert.match((await ollie(["events", keyInPath])).stderr, /name a stream, as in redis\+unix:\/\/\/PATH\?key=KEY/);
});

Deno.test("each subcommand for jobs or delayed events names NATS and a directory on Redis", async () => {
  await using server = await TestRedis.start();
  await using hub = await startHub(server.url());
  for (const bus of [server.url(), server.url(""), hub.url]) {
    const commands = [
      ["work", "-g", "g", bus, "--", "cat"],
      ["work", "--drain", "-g", "g", bus, "--", "cat"],
      ["jobs", bus],
      ["jobs", "pause", "-g", "g", bus],
      ["pub", "--in", "1h", "-d", "x", bus, "n"],
      ["later", bus],
      ["tick", bus],
    ];
    await Promise.all(commands.map(async (args) => {
      const { code, stderr } = await ollie(args);
      assert.notEqual(code, 0, args.join(" "));
      assert.match(stderr, /a directory.* a SQLite bus/, `${args.join(" ")}: ${stderr}`);
    }));
  }
  assert.equal(await server.run("DBSIZE"), "0");
});

Deno.test("pub --json on Redis stops at a failed line", async () => {
  await using server = await TestRedis.start();
  const bus = server.url("app");
  const lines = ["n", "n", "n", "n..n", "n"].map((topic, index) => JSON.stringify({ topic, payload: index + 1 }));
  const { code, stderr } = await shell(`echo '${lines.join("\n")}' | ollie pub --json ${bus}`);
  assert.equal(code, 1);
  assert.match(stderr, /line 4: .*the lines before it were published/);
  assert.equal((await ollie(["events", "-f", "text", bus])).stdout, "n 1\nn 2\nn 3\n");
});

Deno.test("pub -l on Redis stops at a failed line", async () => {
  await using server = await TestRedis.start();
  const bus = server.url("app");
  const { code, stderr } = await shell(`(seq 3; head -c 11000000 /dev/zero; echo; echo 5) | ollie pub -l ${bus} n`);
  assert.equal(code, 1);
  assert.match(stderr, /line 4\b/);
  assert.equal((await ollie(["events", "-f", "text", bus])).stdout, "n 1\nn 2\nn 3\n");
});
