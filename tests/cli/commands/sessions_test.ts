/** `ollie sessions` lists and deletes the sessions that an MQTT server has stored. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { openRawBus } from "../../../lib/backends/open_raw.ts";
import { formatSessions } from "../../../lib/cli/commands/sessions.ts";
import { ClientLimiter, Tokens } from "../../../lib/servers/hub/mod.ts";
import { serveMqtt } from "../../../lib/servers/mqtt/mod.ts";
import { DURABLE, PacketClient } from "../../servers/mqtt/packet_client.ts";
import { until } from "../../support/deadline.ts";
import { startHubWith } from "../../support/ollie.ts";
import { replaceMethod } from "../../support/replace.ts";
import { callOllie } from "../../support/shared_process.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const DAY_MS = 86_400_000;

/** Serves a bus to the users ann and bob, whose passwords are their names. Each may have three sessions. */
async function serveUsers(store: string) {
  const stack = new AsyncDisposableStack();
  const address = `${store}${stack.use(temporaryDirectory()).path}/bus`;
  const bus = stack.use(await openRawBus(address));
  const logged: string[] = [];
  const limiter = new ClientLimiter({ sessions: 3, log: (line) => logged.push(line) });
  const tokens = await Tokens.parse("ann ann sub=a.>\nbob bob sub=a.>");
  const { url } = stack.use(await serveMqtt(bus, { port: 0, tokens, limiter }));
  const connect = async (user: string, clientId: string) => {
    const login = { username: user, password: Buffer.from(user) };
    const client = stack.use(await PacketClient.connect(url, { ...login, clientId, clean: false, protocolVersion: 4 }));
    await client.subscribe("a/+");
    return client;
  };
  return {
    address,
    logged,
    connect,
    /** Leaves the session of an offline client. */
    async leave(user: string, clientId: string): Promise<void> {
      await (await connect(user, clientId)).disconnect();
      const isOffline = async () =>
        (await bus.sessions?.list())?.some((s) => s.user === user && s.client === clientId && s.disconnected);
      await until("the end of the connection", async () => await isOffline() === true);
    },
    remove: (...args: string[]) => callOllie(["sessions", "delete", address, ...args]),
    listNames: async () => (await callOllie(["sessions", address])).stdout.match(/^[^\t]*\t\w*/gm) ?? [],
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

for (const store of ["dir:", "sqlite:"]) {
  Deno.test(`ollie sessions and ollie doctor show the sessions of ${store}`, async () => {
    await using scene = await serveUsers(store);
    await scene.leave("ann", "asleep");
    await scene.connect("bob", "awake");
    const { stdout } = await callOllie(["sessions", scene.address]);
    assert.match(stdout, /^asleep\tann\t\d{4}-\S+Z\t\ta\/\+\nawake\tbob\t\t\ta\/\+\n$/);
    const json = (await callOllie(["sessions", "--json", "--user", "bob", scene.address])).stdout;
    assert.deepEqual(JSON.parse(json), { user: "bob", client: "awake", filters: ["a/+"] });
    assert.match((await callOllie(["doctor", scene.address])).stdout, /^ok +sessions +2 MQTT sessions, 1 of them off/m);
  });

  Deno.test(`ollie sessions delete takes only unambiguous names of offline clients on ${store}`, async () => {
    await using scene = await serveUsers(store);
    for (const [user, id] of [["ann", "own"], ["ann", "both"], ["bob", "both"]]) await scene.leave(user, id);
    await scene.connect("bob", "awake");
    const { code, stderr } = await scene.remove("missing", "both", "awake", "own");
    assert.equal(code, 1);
    assert.match(
      stderr,
      /"missing": no such.*\n.*"both": several users.*\n.*"awake": the client is connected.*\n.*deleted 1 session\n$/,
    );
    assert.equal((await scene.remove("--user", "bob", "both")).code, 0);
    assert.deepEqual(await scene.listNames(), ["both\tann", "awake\tbob"]);
    assert.equal((await scene.connect("ann", "own")).isSessionPresent, false);
  });
}

Deno.test("ollie sessions delete makes room for a user who has reached the limit", async () => {
  await using scene = await serveUsers("sqlite:");
  for (const [user, id] of [["ann", "1"], ["ann", "2"], ["bob", "3"]]) await scene.leave(user, id);
  await scene.connect("ann", "awake");
  await assert.rejects(scene.connect("ann", "new"));
  assert.match(scene.logged[0], /ollie sessions delete/);
  assert.equal((await scene.remove()).code, 2);
  assert.equal((await scene.remove("--user", "ann")).stderr, "ollie sessions: deleted 2 sessions of offline clients\n");
  await scene.connect("ann", "new");
  assert.deepEqual(await scene.listNames(), ["awake\tann", "new\tann", "3\tbob"]);
});

Deno.test("ollie sessions delete --older-than keeps the clients that were connected since", async () => {
  await using scene = await serveUsers("sqlite:");
  {
    const { now } = Date;
    using _clock = replaceMethod(Date, "now", () => now() - 3 * DAY_MS);
    await scene.leave("ann", "old");
    await scene.connect("ann", "awake");
  }
  await scene.leave("ann", "recent");
  await scene.remove("--older-than", "2d");
  assert.deepEqual(await scene.listNames(), ["awake\tann", "recent\tann"]);
});

Deno.test("ollie sessions deletes the session of a client that was connected to a killed hub", async () => {
  using directory = temporaryDirectory();
  const { running, address } = await startHubWith("mqtt", [directory.path]);
  await using hub = running;
  using _client = await PacketClient.connect(address, DURABLE);
  hub.signal("SIGKILL");
  await hub.status;
  const { stderr } = await callOllie(["sessions", "delete", "--user", "", directory.path]);
  assert.equal(stderr, "ollie sessions: deleted 1 session of offline clients\n");
});

Deno.test("the table of sessions shows durations, and a client's texts without their control characters", () => {
  const times = { disconnected: "2026-01-01T00:00:00.000000000Z", expires: "2026-01-01T05:00:00.000000000Z" };
  const sessions = [{ user: "ann", client: "a\x1b\n", filters: ["b\u202e"], ...times }];
  const now = Date.parse("2026-01-01T02:00:00Z");
  assert.equal(
    formatSessions(sessions, now, true),
    "CLIENT     USER  OFFLINE  EXPIRES  FILTERS\na\\x1b\\x0a  ann        2h    in 3h  b\\u202e\n",
  );
  assert.match(formatSessions(sessions, now, false), /^a\\x1b\\x0a\tann\t\S+\t\S+\tb\\u202e\n$/);
});
