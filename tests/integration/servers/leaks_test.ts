/** When a store fails, no interface names its path, its address or its secret. The operator's log has the location. */
import assert from "node:assert/strict";
import { parsePort, type Servers, startServers } from "../../support/all_servers.ts";
import { until } from "../../support/deadline.ts";
import { needsLinux } from "../../support/linux.ts";
import { end, OLLIE, Running, shell, startListening, succeed } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { NatsServer } from "../backends/nats/nats_server.ts";
import { TestRedis } from "../backends/redis/redis_server.ts";

type Addresses = Pick<Servers, "hub" | "ninep" | "mqtt" | "ntfy">;

/** Each path, key, prefix and secret of these tests contains this word. */
const HIDDEN = "hidden";

/** Returns a command for each interface that publishes an event, and prints the answer. */
function listPublishCommands({ hub, ninep, ntfy, mqtt }: Addresses): string[] {
  // A CONNECT of version 5, and a PUBLISH with QoS 1.
  const packets = String.raw`\x10\x0e\0\4MQTT\5\2\0\0\0\0\1c\x32\7\0\1t\0\1\0x`;
  return [
    `curl -si -d x ${hub}/pub/t`,
    `curl -si -H 'content-type: application/x-ndjson' -d '{"topic":"t","payload":1}' ${hub}/pub`,
    `ollie pub -d x ${hub.replace("http", "ws")} t`,
    `ollie pub -d x ${ninep} t`,
    `curl -si -d x ${ntfy}/t`,
    `exec 3<>/dev/tcp/127.0.0.1/${parsePort(mqtt)}; printf '${packets}' >&3; timeout 5 cat <&3`,
  ];
}

/** Returns commands that read the bus, or its state. Some of them succeed although the bus cannot store events. */
function listReadCommands({ hub, ninep, ntfy }: Addresses): string[] {
  const paths = ["readyz", "access", "metrics", "connections", "work", "work/g", "later", "last/t", "history/t"];
  const streams = ["sub/t?replay=all&until=now", "sub/t?after=wrong&until=now&format=ndjson"];
  const urls = [...[...paths, ...streams].map((path) => `${hub}/${path}`), `${ntfy}/t/json?poll=1`];
  return [
    ...urls.map((url) => `curl -si -m 10 '${url}'`),
    ...[hub.replace("http", "ws"), ninep].map((address) => `timeout 10 ollie events -e t ${address}`),
  ];
}

/**
 * Serves a bus, breaks it, and checks the answers of all interfaces.
 *
 * @param location a part of the bus's address, which only the log may have
 */
async function checkFailure(address: string, location: string, breakBus: (pid: number) => unknown): Promise<void> {
  const listeners = ["-l", "0", "--9p", "0", "--mqtt", "0", "--ntfy", "0"];
  // Without the signal, a limit on the size of files fails a write, as a full disk does.
  await using running = new Running([
    "sh",
    "-c",
    `trap '' XFSZ; exec "$@"`,
    "sh",
    ...OLLIE,
    "hub",
    ...listeners,
    address,
  ]);
  const [hub, ninep, mqtt, ntfy] = await Array.fromAsync({ length: 4 }, () => running.listening());
  const servers = { hub, ninep, mqtt, ntfy };
  await succeed("pub", "-d", "x", hub.replace("http", "ws"), "t");
  await breakBus(running.pid);
  const ask = async (command: string) => {
    const { stdout } = await shell(`{ ${command}; } 2>&1`);
    assert(!stdout.includes(HIDDEN) && !stdout.includes(location), `${command}: ${stdout}`);
    return stdout;
  };
  for (const command of listPublishCommands(servers)) assert.match(await ask(command), /(the|its) bus/, command);
  await until("the outage", async () => (await ask(`curl -s ${hub}/readyz`)).includes("not ready"));
  await Promise.all(listReadCommands(servers).map(ask));
  running.signal("SIGKILL");
  const log = (await running.stderr.rest()).join("\n");
  assert(log.includes(location) && !log.includes(`${HIDDEN}-secret`), log);
}

/** Replaces the directory in which a bus writes its events with a file. */
function breakDirectory(path: string): void {
  Deno.removeSync(`${path}/tmp`, { recursive: true });
  Deno.writeTextFileSync(`${path}/tmp`, "");
}

Deno.test("no interface names the path of a directory that has failed", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/my bus; it is: ${HIDDEN}`;
  await checkFailure(path, directory.path, () => breakDirectory(path));
});

Deno.test(needsLinux("prlimit", "no interface names the path of a SQLite bus that has failed"), async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/my bus; it is: ${HIDDEN}.db`;
  await checkFailure(`sqlite:${path}`, directory.path, (pid) => shell(`prlimit --pid ${pid} --fsize=1:`));
});

Deno.test("no interface names the address, the stream or the password of a NATS bus that has failed", async () => {
  const config = `authorization { users: [{ user: a, password: ${HIDDEN}-secret }, { user: b }] }
    no_auth_user: b`;
  await using nats = await NatsServer.start({ jetStream: true, config });
  const fillStream = () =>
    nats.administer(async ({ streams }) => {
      const [name] = await streams.names(`${HIDDEN}.t`).next();
      await streams.update(name, { discard: "new", max_msgs: 1 });
    });
  await checkFailure(nats.url(HIDDEN).replace("//", `//a:${HIDDEN}-secret@`), `:${nats.port}`, fillStream);
});

Deno.test("no interface names the address, the key or the password of a Redis bus that has failed", async () => {
  await using redis = await TestRedis.start();
  await redis.run("ACL", "SETUSER", "a", "on", `>${HIDDEN}-secret`, "~*", "&*", "+@all");
  const address = redis.url(HIDDEN, `a:${HIDDEN}-secret@`);
  await checkFailure(address, `:${redis.port}`, () => redis.run("ACL", "SETUSER", "a", "resetkeys"));
});

Deno.test("no interface names the address, the token or the bus of an upstream hub that has failed", async () => {
  using directory = temporaryDirectory();
  const [path, tokens] = [`${directory.path}/${HIDDEN}`, `${directory.path}/tokens`];
  Deno.writeTextFileSync(tokens, `${HIDDEN}-secret edge pub=> sub=> work=*\n`, { mode: 0o600 });
  const { running, address } = await startListening("hub", ["--listen", "0", "--tokens", tokens, path]);
  await using upstream = running;
  const upstreamAddress = address.replace("http://", `ws://:${HIDDEN}-secret@`);
  await checkFailure(upstreamAddress, `:${parsePort(address)}`, () => breakDirectory(path));
  assert((await end(upstream)).some((line) => line.includes(`cannot publish to ${path}`)));
});

Deno.test("a client of a chained hub learns what is wrong with its own request", async () => {
  using directory = temporaryDirectory();
  await using upstream = await startServers(directory.path);
  for (const address of [upstream.hub.replace("http", "ws"), upstream.ninep]) {
    await using servers = await startServers(address);
    const { stdout } = await shell(`curl -s -m 20 '${servers.hub}/sub/t?after=wrong&until=now'`);
    assert.match(stdout, /wrong\\?" is not the id of an event/, address);
    assert(!stdout.includes(`:${parsePort(address)}`), stdout);
  }
});

Deno.test("a client learns that the memory of Redis is full", async () => {
  await using redis = await TestRedis.start();
  await using servers = await startServers(redis.url());
  const publish = () => shell(`curl -s -m 20 -d x ${servers.hub}/pub/t`);
  await publish();
  await redis.run("CONFIG", "SET", "maxmemory", "1");
  const { stdout } = await publish();
  assert.match(stdout, /^the bus takes no more events, since its memory is full/);
});

Deno.test("a client that retries jobs in another state learns which state it may name", async () => {
  await using servers = await startServers("mem:");
  const { stdout } = await shell(`curl -s -m 20 -X POST '${servers.hub}/work/g/retry?state=running'`);
  assert.match(stdout, /^state= takes dead, not "running"/);
});
