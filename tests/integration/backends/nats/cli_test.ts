/** NATS as the BUS of each subcommand that takes one, with logins, and with servers and hubs that are killed. */
import assert from "node:assert/strict";
import { Spoke } from "../../../../lib/spoke/mod.ts";
import { HubProcess } from "../../../servers/hub/hub_process.ts";
import { RawWebSocket } from "../../../servers/hub/raw_websocket.ts";
import { Switchboard } from "../../../servers/hub/switchboard.ts";
import { within } from "../../../support/deadline.ts";
import { OLLIE, ollie, Running, shell, startServer } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { makeCredentials } from "./nats_credentials.ts";
import { NatsServer, type NatsServerOptions } from "./nats_server.ts";

const STREAM = ["--stream", "EVENTS"];

function testOnNats(name: string, options: NatsServerOptions, run: (server: NatsServer) => Promise<void>): void {
  Deno.test({
    name,
    fn: async () => {
      await using server = await NatsServer.start(options);
      await run(server);
    },
  });
}

testOnNats("a subcommand that creates a missing SQLite bus creates a missing stream, and says so once", {
  jetStream: true,
}, async (server) => {
  using directory = temporaryDirectory();
  const commands = [
    ["pub", "-d", "x", "BUS", "n"],
    ["request", "-d", "x", "BUS", "n"],
    ["sub", "BUS"],
    ["link", directory.path, "BUS"],
    ["work", "--group", "g", "BUS", "--", "true"],
    ["hub", "--listen", "0", "BUS"],
  ];
  for (const [name, ...args] of commands) {
    const bus = server.url(name);
    await using running = new Running([...OLLIE, name, ...args.with(args.indexOf("BUS"), bus)]);
    const line = await running.stderr.next();
    assert(line?.endsWith(`: there is no bus at ${bus} yet: creating the stream "${name}"`), line);
    const { code, stderr } = await ollie(["pub", "-d", "x", bus, "n"]);
    assert.deepEqual([code, stderr], [0, ""]);
  }
});

testOnNats(
  "a subcommand that refuses a missing SQLite bus refuses a missing stream",
  { jetStream: true },
  async (server) => {
    const commands = ["events", "sub --last 1", "stat", "topics", "jobs", "later", "prune --keep 1", "doctor"];
    for (const command of [...commands.map((start) => `${start} BUS`), "work --drain --group g BUS -- true"]) {
      const { code, stdout, stderr } = await ollie(command.replace("BUS", server.url()).split(" "));
      assert.match(
        stdout + stderr,
        /it does not exist[;:] check the address, or publish an event to create it/,
        command,
      );
      assert.equal(code, 1, command);
    }
    await server.administer(async ({ streams }) => assert.deepEqual(await streams.names().next(), []));
  },
);

testOnNats("each subcommand fails with the remedy on a server without JetStream", {}, async (server) => {
  using directory = temporaryDirectory();
  const bus = server.url();
  const commands = [
    ["pub", "-d", "x", bus],
    ["sub", bus],
    ["link", directory.path, bus],
    ["work", "--group", "g", bus, "--", "true"],
    ["hub", "--listen", "0", bus],
    ["serve9p", "--listen", "tcp:127.0.0.1:0", bus],
  ];
  for (const command of commands) {
    const { code, stderr } = await ollie(command);
    assert.match(stderr, /no JetStream for this user; start it with -js/, command[0]);
    assert.equal(code, 1, command[0]);
  }
});

testOnNats(
  "pub and sub use a stream: stored events, live ones, and those after an id",
  { jetStream: true },
  async (server) => {
    const bus = server.url();
    const ids = (await shell(`for n in 1 2 3; do ollie pub -v -d $n ${STREAM.join(" ")} ${bus} n; done`)).stdout.trim()
      .split("\n");
    assert.equal(ids.length, 3);
    await using all = await Running.sub("-m", "-f", "json", bus);
    assert.deepEqual((await all.stdout.take(3)).map((line) => JSON.parse(line ?? "").id), ids);
    await using after = await Running.sub("-m", "-f", "text", "--after", ids[1], bus);
    await using live = await Running.sub("-m", "-n", "-f", "text", bus);
    await ollie(["pub", "-d", "4", bus, "n"]);
    assert.equal(JSON.parse(await all.stdout.next() ?? "").payload, 4);
    assert.deepEqual(await after.stdout.take(2), ["n 3", "n 4"]);
    assert.equal(await live.stdout.next(), "n 4");
    assert.equal((await ollie(["events", "-f", "text", bus])).stdout, "n 1\nn 2\nn 3\nn 4\n");
  },
);

testOnNats(
  "a cursor loses and repeats no event when the NATS server is killed",
  { jetStream: true },
  async (server) => {
    using directory = temporaryDirectory();
    const bus = server.url();
    const args = ["-c", "500", "--cursor", `${directory.path}/cursor`, "-f", "text", ...STREAM, bus];
    await using publisher = new Running([...OLLIE, "pub", "-l", ...STREAM, bus, "n"]);
    const got: (string | undefined)[] = [];
    for (let round = 0; round < 3; round++) {
      await using sub = await Running.sub(...args);
      const lines = Array.from({ length: 500 }, (_, i) => `${round * 500 + i}\n`);
      await publisher.write(lines.slice(0, 250).join(""));
      got.push(...await sub.stdout.take(100));
      await server.kill();
      await publisher.write(lines.slice(250).join(""));
      await server.restart();
      got.push(...await sub.stdout.take(400));
      assert.equal((await sub.status).code, 0);
    }
    await publisher.closeInput();
    assert.equal((await publisher.status).code, 0);
    assert.deepEqual(got, Array.from({ length: 1500 }, (_, i) => `n ${i}`));
  },
);

testOnNats("serve9p on NATS publishes lines written to the file pub, and shows events in the file event", {
  jetStream: true,
}, async (server) => {
  using directory = temporaryDirectory();
  const bus = server.url();
  const { running, address } = await startServer("--listen", `unix:${directory.path}/s`, ...STREAM, bus);
  await using _server = running;
  await using sub = await Running.sub("-m", "-f", "text", ...STREAM, bus);
  const env = { OLLIE_9P: address };
  await shell("echo 'color red' | ollie 9p write pub", { env });
  assert.equal(await sub.stdout.next(), "color red");
  await ollie(["pub", "-d", "blue", "--stream", "EVENTS", bus, "color"]);
  await using reader = new Running([...OLLIE, "9p", "-a", address, "rdwrs", "event"]);
  await reader.write("color replay=all\n");
  await reader.closeInput();
  assert.deepEqual(await reader.stdout.take(2), ["color red", "color blue"]);
});

testOnNats("a client of one hub receives events from another hub on the same NATS server", {
  jetStream: true,
}, async (server) => {
  await using here = await HubProcess.start(server.url());
  await using there = await HubProcess.start(server.url());
  using listener = await RawWebSocket.connect(here.port);
  using publisher = await RawWebSocket.connect(there.port);
  await listener.subscribe("color", "message.sent:*");
  await publisher.say({ type: "color", payload: "red" }, { type: "message.sent", id: "5", payload: { text: "hi" } });
  assert.deepEqual(await listener.take(2), [
    { type: "color", id: "", payload: "red" },
    { type: "message.sent", id: "5", payload: { text: "hi" } },
  ]);
});

testOnNats(
  "a spoke loses no event when its hub is killed and it connects to another",
  { jetStream: true },
  async (server) => {
    const hubs = [await HubProcess.start(...STREAM, server.url()), await HubProcess.start(...STREAM, server.url())];
    try {
      await using switchboard = new Switchboard(hubs[0].port);
      await using spoke = new Spoke(`ws://127.0.0.1:${switchboard.port}/`);
      const heard: unknown[] = [];
      let wanted = { count: 0, resolve: () => {} };
      spoke.addEventListener("n", ({ detail }) => {
        heard.push(detail);
        if (heard.length >= wanted.count) wanted.resolve();
      });
      const reach = (count: number) =>
        within(
          new Promise<void>((resolve) => {
            wanted = { count, resolve };
            if (heard.length >= count) resolve();
          }),
          `event ${count}`,
        );
      await using publisher = new Running([...OLLIE, "pub", "-l", ...STREAM, server.url(), "n"]);
      // Once an event has arrived, the hub has registered the spoke.
      for (let i = 0; heard.length === 0; i++) {
        await publisher.write(`${i}\n`);
        await new Promise((resolve) => setTimeout(resolve, 20));
      }
      const first = Number(heard[0]);
      const count = 3000;
      for (let round = 0; round < 4; round++) {
        await publisher.write(
          Array.from({ length: count }, (_, i) => `${1_000_000 + round * count + i}\n`).join(""),
        );
        await reach(heard.length + count / 2);
        const alive = (round + 1) % 2;
        switchboard.target = hubs[alive].port;
        await hubs[1 - alive][Symbol.asyncDispose]();
        await until(() => heard.at(-1) === 1_000_000 + round * count + count - 1, reach, heard);
        hubs[1 - alive] = await HubProcess.start(...STREAM, server.url());
      }
      const early = heard.filter((n) => Number(n) < 1_000_000);
      assert.deepEqual(early, Array.from({ length: early.length }, (_, i) => first + i));
      assert.deepEqual(heard.slice(early.length), Array.from({ length: 4 * count }, (_, i) => 1_000_000 + i));
    } finally {
      for (const hub of hubs) await hub[Symbol.asyncDispose]();
    }
  },
);

/** Waits, event by event, until a condition holds. */
async function until(
  ask: () => boolean,
  reach: (count: number) => Promise<void>,
  heard: readonly unknown[],
): Promise<void> {
  while (!ask()) await reach(heard.length + 1);
}

// Logins, TLS and wrong options.

const PASSWORD = "hunter2:@/%x";
const IN_ADDRESS = encodeURIComponent(PASSWORD);

testOnNats("ollie logs in with a password, and never prints it", {
  jetStream: true,
  config: `authorization { user: me, password: ${JSON.stringify(PASSWORD)} }`,
}, async (server) => {
  const withLogin = server.url().replace("//", `//me:${IN_ADDRESS}@`);
  const raw = server.url().replace("//", `//me:${PASSWORD}@`);
  const said: string[] = [];
  const run = async (...args: string[]) => {
    const ended = await ollie(args, { stdin: "" });
    said.push(ended.stderr, ended.stdout);
    return ended;
  };
  for (const bus of [withLogin, raw]) {
    assert.equal((await run("pub", "-d", "red", ...STREAM, bus, "color")).code, 0, bus);
  }
  {
    await using sub = new Running([...OLLIE, "sub", "-v", "-H", "-c", "2", ...STREAM, withLogin]);
    assert.equal((await sub.status).code, 0);
    said.push(...await sub.stdout.rest(), ...await sub.stderr.rest());
    assert(said.includes(`ollie sub: subscribed to ${server.url()}`));
    await using hub = await HubProcess.start("-v", ...STREAM, withLogin);
    await server.kill();
    hub.running.signal("SIGTERM");
    said.push(...await hub.running.stderr.rest());
    await server.restart();
  }
  for (
    const args of [
      ["pub", "-d", "x", withLogin.replace("me:", "you:")],
      ["pub", "-d", "x", server.url()],
      ["pub", "-d", "x", withLogin.replace(/:\d+\//, ":1/")],
      ["pub", "-d", "x", withLogin.replace("nats:", "gnats:")],
      ["pub", "-d", "x", withLogin.replace("nats://", "nats:")],
      ["pub", "-d", "x", withLogin.replace(/\/ollie$/, "")],
      ["pub", "-d", "x", "/tmp", "color", withLogin],
      ["sub", "color", withLogin],
      ["events", withLogin.replace(/ollie$/, "live")],
      ["sub", "--stream", "NONE", withLogin],
      ["sub", "--cursor", "/dev/null/x", withLogin],
      ["hub", "-l", "127.0.0.1:0", withLogin.replace("me:", "you:")],
      ["hub", "-l", "127.0.0.1:0", "--stream", "NONE", withLogin],
      ["serve9p", "-l", withLogin, "mem:"],
    ]
  ) {
    const { code, stderr } = await run(...args);
    assert(code === 1 || code === 2, `${args.join(" ")} ended with ${code}`);
    assert.equal(stderr.trim().split("\n").length, 1, stderr);
  }
  for (const text of said) assert.doesNotMatch(text, /hunter2/);
  assert(said.some((text) => text.includes("refuses this login")), said.join(""));
});

Deno.test("ollie logs in with a credentials file, named by an option or by the environment", async () => {
  using directory = temporaryDirectory();
  const { config, credentials } = makeCredentials();
  await using server = await NatsServer.start({ jetStream: true, config });
  const file = `${directory.path}/me.creds`;
  Deno.writeTextFileSync(file, credentials);
  Deno.writeTextFileSync(`${directory.path}/garbage`, "SUSECRET\n");
  const bus = server.url();
  await ollie(["pub", "-d", "x", "--nats-creds", file, bus]);
  const fromWindows = `${directory.path}/windows.creds`;
  Deno.writeTextFileSync(fromWindows, `\ufeff${credentials.trim().replaceAll("\n", "\r\n")}`);
  for (const [args, env] of [[["--nats-creds", file], {}], [[], { NATS_CREDS: fromWindows }]] as const) {
    await using hub = await startWith(["hub", "--listen", "127.0.0.1:0", ...args, bus], env);
    await using sub = await startWith(["sub", "-v", "-m", "-n", "-f", "text", ...args, bus], env);
    assert.equal((await ollie(["pub", "-d", "red", ...args, bus, "color"], { env })).code, 0);
    assert.equal(await sub.stdout.next(), "color red");
    assert(hub.pid > 0);
  }
  for (
    const [args, env, reason] of [
      [[], {}, "refuses this login, or requires one"],
      [
        ["--nats-creds", `${directory.path}/none`],
        {},
        `cannot read --nats-creds ${directory.path}/none: no such file`,
      ],
      [[], { NATS_CREDS: `${directory.path}/none` }, `cannot read $NATS_CREDS ${directory.path}/none: no such file`],
      [
        ["--nats-creds", `${directory.path}/garbage`],
        {},
        "the credentials are not in the format of a credentials file",
      ],
    ] as const
  ) {
    const { code, stderr } = await ollie(["pub", "-d", "x", ...args, bus], { env });
    assert.equal(code, 1);
    assert(stderr.includes(reason), stderr);
    assert.doesNotMatch(stderr, /SUSECRET/);
  }
});

/** Starts ollie and waits until it listens or has subscribed. */
async function startWith(args: readonly string[], env: Record<string, string>): Promise<Running> {
  const words = Object.entries(env).map(([name, value]) => `${name}=${value}`);
  const running = new Running(["env", ...words, ...OLLIE, ...args]);
  const line = await running.stderr.next();
  if (!/: (serving|subscribed)/.test(line ?? "")) throw new Error(`ollie ${args.join(" ")} said ${line}`);
  return running;
}

Deno.test("ollie checks the server's name when it uses TLS", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const made = await shell(
    `cd ${path} &&
      openssl req -x509 -newkey rsa:2048 -nodes -keyout ca.key -out ca.pem -days 2 -subj /CN=ca -addext basicConstraints=critical,CA:TRUE &&
      for subject in DNS:localhost IP:127.0.0.1; do
        name=\${subject#*:}
        openssl req -newkey rsa:2048 -nodes -keyout $name.key -out $name.csr -subj /CN=$name &&
        openssl x509 -req -in $name.csr -CA ca.pem -CAkey ca.key -CAcreateserial -days 2 -out $name.pem \\
          -extfile <(echo "subjectAltName=$subject")
      done`,
  );
  assert.equal(made.code, 0, made.stderr);
  const env = { OLLIE_CA: `${path}/ca.pem` };
  const hosts = ["localhost", "127.0.0.1"];
  for (const name of hosts) {
    await using server = await NatsServer.start({
      jetStream: true,
      // By default, the server gives a handshake two seconds, which a busy machine can exceed.
      config: `tls { cert_file: "${path}/${name}.pem", key_file: "${path}/${name}.key", timeout: 120 }`,
    });
    for (const host of hosts) {
      const bus = server.url().replace("nats://127.0.0.1", `tls://${host}`);
      const { code, stderr } = await ollie(["pub", "-d", "red", bus], { env });
      if (host === name) assert.equal(code, 0, stderr);
      else assert.match(stderr, /its certificate is for another host/);
      assert.match((await ollie(["pub", "-d", "red", bus])).stderr, /its issuer is unknown/);
    }
    const system = { DENO_TLS_CA_STORE: "", SSL_CERT_FILE: env.OLLIE_CA };
    const bus = server.url().replace("127.0.0.1", name);
    assert.equal((await ollie(["pub", "-d", "red", bus], { env: system })).stderr, "");
  }
  await using plain = await NatsServer.start();
  const { stderr } = await ollie(["pub", "-d", "red", plain.url().replace("nats:", "tls:")]);
  assert.match(stderr, /: it does not speak TLS; if that is intended, write nats:/);
});

testOnNats("wrong options for NATS are refused before anything is done", {}, async (server) => {
  for (
    const [args, reason] of [
      [["sub", "--stream", "X", "/tmp"], "--stream needs nats://HOST:PORT/PREFIX, not /tmp"],
      [
        ["pub", "-d", "x", "--nats-creds", "f", "/tmp"],
        "--nats-creds needs nats://HOST:PORT/PREFIX, not /tmp",
      ],
      [["hub", "--replicas", "1"], "--replicas needs nats://HOST:PORT/PREFIX, not mem:"],
      [
        ["serve9p", "-l", "tcp:127.0.0.1:0", "--stream", "X"],
        "--stream needs nats://HOST:PORT/PREFIX, not mem:",
      ],
      [["pub", "--no-sync", "-d", "x", server.url()], "--no-sync needs a directory"],
    ] as const
  ) {
    const { code, stderr } = await ollie(args);
    assert.equal(code, 2, stderr);
    assert(stderr.includes(reason), stderr);
  }
});

Deno.test("ollie sub --timeout exits with 124 when the server does not answer the search for a stream", async () => {
  using silent = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const { code, stderr } = await ollie(["sub", "-W", "100ms", `nats://127.0.0.1:${silent.addr.port}/app`]);
  assert.deepEqual([code, stderr], [124, ""]);
});
