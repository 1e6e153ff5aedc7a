/** A login that takes time: as the promise in `access`, or before `addConnection`. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { HubBus, MemoryBus } from "../../../../lib/backends/mod.ts";
import { Access, type AddConnectionOptions, Hub } from "../../../../lib/servers/hub/mod.ts";
import { Spoke } from "../../../../lib/spoke/mod.ts";
import { until, within } from "../../../support/deadline.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { LocalClient, openHub } from "../local_client.ts";
import { RawWebSocket } from "../raw_websocket.ts";

const RIGHTS = { name: "ann", publish: ["chat"], subscribe: ["chat"] };
const ann = new Access(RIGHTS);

/** Starts a server whose sockets the test adds to the hub. */
function startHost(protocol?: string) {
  const cleanup = new AsyncDisposableStack();
  const bus = cleanup.use(new MemoryBus());
  const reports: string[] = [];
  const hub = new Hub(bus, {
    log() {},
    onConnect: ({ name }) => reports.push(`+${name}`),
    onDisconnect: ({ name }) => reports.push(`-${name}`),
  });
  let opened = Promise.withResolvers<WebSocket>();
  const { port } = cleanup.use(Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, (request) => {
    const { socket, response } = Deno.upgradeWebSocket(request, { protocol });
    socket.onopen = () => opened.resolve(socket);
    return response;
  })).addr;
  cleanup.defer(() => hub.close());
  const accept = () => opened.promise.finally(() => opened = Promise.withResolvers());
  /** Connects a bare client, whose subscription and event have reached the hub. */
  const connect = async (options: AddConnectionOptions) => {
    const client = cleanup.use(await RawWebSocket.connect(port));
    const socket = await accept();
    hub.addConnection(socket, options);
    await Promise.all([
      waitForFrame(socket, "early"),
      client.say({ type: "__subscribe", id: "", payload: { topic: "chat:" } }, { type: "chat", payload: "early" }),
    ]);
    return { client, socket };
  };
  return {
    bus,
    hub,
    reports,
    url: `ws://127.0.0.1:${port}/`,
    accept,
    connect,
    [Symbol.asyncDispose]: () => cleanup.disposeAsync(),
  };
}

function waitForFrame(socket: WebSocket, text: string): Promise<void> {
  return new Promise((resolve) => socket.addEventListener("message", ({ data }) => data.includes(text) && resolve()));
}

const startLogin = () => Promise.withResolvers<Access | undefined>();

Deno.test("the messages of a client wait until its login has succeeded", async () => {
  await using host = startHost();
  const login = startLogin();
  const { client } = await host.connect({ access: { then: login.promise.then.bind(login.promise) } });
  assert.deepEqual([host.reports, host.hub.stats.subscriptions], [[], 0]);
  login.resolve(ann);
  assert.equal((await client.hear()).payload, "early");
  assert.deepEqual(host.reports, ["+ann"]);
});

const FAILURES: Record<
  string,
  [number, (login: ReturnType<typeof startLogin>, hub: Hub, socket: WebSocket) => unknown]
> = {
  "its login is refused": [4401, (login) => login.resolve(undefined)],
  "its login returns permissions that have expired": [
    4401,
    (login) => login.resolve(new Access({ ...RIGHTS, expires: 1 })),
  ],
  "its login returns the row of a user": [4401, (login) => login.resolve(Object({ name: "ann" }))],
  "its login throws": [1013, (login) => login.reject(new Error("no database"))],
  "the hub closes during its login": [1013, (_, hub) => hub.close()],
  "it is logged out during its login": [
    4401,
    (login, hub, socket) => (login.resolve(ann), hub.changeAccess(socket, undefined)),
  ],
  "it gets a room during a refused login": [
    4401,
    (login, hub, socket) => (hub.changeAccess(socket, ann), login.resolve(undefined)),
  ],
};

for (const [failure, [code, fail]] of Object.entries(FAILURES)) {
  Deno.test(`no message of a client counts when ${failure}`, async () => {
    await using host = startHost();
    await using events = host.bus.subscribe(">");
    const login = startLogin();
    const { client, socket } = await host.connect({ access: login.promise });
    await fail(login, host.hub, socket);
    assert.equal((await client.ending())?.code, code);
    await host.bus.publish("last", "");
    assert.deepEqual([(await events.next()).value?.topic, host.reports], ["last", []]);
  });
}

Deno.test("an event that waits for a login is forbidden when that is refused", async () => {
  await using host = startHost("ollie.v1");
  await using client = new HubBus(host.url);
  const login = startLogin();
  const refused = assert.rejects(client.publish("chat", "early"), { code: "forbidden" });
  const socket = await host.accept();
  host.hub.addConnection(socket, { access: login.promise });
  await waitForFrame(socket, "early");
  login.resolve(undefined);
  await refused;
});

Deno.test("a logout with the words of a refused login does not report a stored event as forbidden", async () => {
  await using host = startHost("ollie.v1");
  await using client = new HubBus(host.url);
  const publishBatch = host.bus.publishBatch.bind(host.bus);
  const unknown = assert.rejects(client.publish("chat", "stored"), { code: "unknown-outcome" });
  const socket = await host.accept();
  host.bus.publishBatch = async (...batch) => {
    const results = await publishBatch(...batch);
    await host.hub.changeAccess(socket, undefined, "the login was refused by an administrator");
    return results;
  };
  host.hub.addConnection(socket, { access: ann });
  await unknown;
});

Deno.test("the result of a login does not undo a change of the permissions", async () => {
  await using host = startHost();
  const login = startLogin();
  const { client, socket } = await host.connect({ access: login.promise });
  await host.hub.changeAccess(socket, new Access({ name: "ann" }));
  login.resolve(ann);
  assert.equal((await client.hear()).payload.code, "forbidden");
});

Deno.test("the hub publishes the event of a client that has left during its login", async () => {
  await using host = startHost();
  await using events = host.bus.subscribe(">");
  const login = startLogin();
  const { client, socket } = await host.connect({ access: login.promise });
  client[Symbol.dispose]();
  await until("the close", () => host.hub.connections.length === 0);
  login.resolve(ann);
  assert.deepEqual([(await events.next()).value?.text(), host.reports], ["early", []]);
  host.hub.addConnection(socket);
  assert.equal(host.hub.connections.length, 0, "a closed socket stays in the hub");
});

Deno.test("the hub drops the event of a client that has left and is logged out during its login", async () => {
  await using host = startHost();
  const login = startLogin();
  const { client, socket } = await host.connect({ access: login.promise });
  client[Symbol.dispose]();
  await until("the close", () => host.hub.connections.length === 0);
  await host.hub.changeAccess(socket, undefined);
  login.resolve(ann);
  await host.hub.waitUntilPublished(socket);
  assert.equal(host.hub.stats.published, 0);
});

Deno.test("a Spoke whose Access expires logs in again, and stops once that login is refused", async () => {
  await using host = startHost("ollie.v1");
  await using spoke = new Spoke(host.url);
  let expires = 0;
  for (let session = 0; session < 2; session++) {
    const socket = await within(host.accept(), "a login");
    assert(Date.now() >= expires);
    expires = Date.now() + 200;
    host.hub.addConnection(socket, { access: new Access({ ...RIGHTS, expires }) });
  }
  host.hub.addConnection(await within(host.accept(), "a login"), { access: undefined });
  await assert.rejects(spoke.subscribe("chat").next(), { code: "forbidden" });
});

Deno.test("a connection expires with its present permissions, not with its earlier ones", async () => {
  await using bus = new MemoryBus();
  await using hub = await openHub(bus);
  const now = Date.now();
  const brief = new Access({ ...RIGHTS, expires: now + 20 });
  // The permissions must not expire before the changes, however slow the machine is.
  const stoppedClock = replaceMethod(Date, "now", () => now);
  const [extended, shortened] = [new LocalClient(hub, brief), new LocalClient(hub, ann)];
  const changes = [hub.changeAccess(extended, ann), hub.changeAccess(shortened, brief)];
  stoppedClock[Symbol.dispose]();
  await Promise.all(changes);
  await until("the expiry", () => shortened.closeCode !== undefined);
  assert.deepEqual(await extended.settle(), []);
});

Deno.test("the hub applies the result of renewToken, unless it is a refusal", async () => {
  await using host = startHost();
  const results: Record<string, Access> = {
    old: Access.full({ name: "ann", expires: 1 }),
    less: new Access({ name: "ann" }),
  };
  const { client } = await host.connect({ access: ann, renewToken: (token) => Promise.resolve(results[token]) });
  await client.hear();
  for (const [token, answer] of Object.entries({ guess: "__error", old: "__error", less: "__revoked" })) {
    await client.say({ type: "__authenticate", payload: { token } });
    assert.equal((await client.hear()).type, answer);
  }
});

Deno.test("a Spoke retries after a login that throws, and reports a refused one as forbidden", async () => {
  await using host = startHost("ollie.v1");
  const logIn = async (finish: () => Access | undefined) => {
    const socket = await host.accept();
    host.hub.addConnection(socket, { access: waitForFrame(socket, "hello").then(finish) });
  };
  await using spoke = new Spoke(host.url);
  const published = spoke.publish("chat", "hello");
  await logIn(() => assert.fail("no database"));
  await Promise.all([published, logIn(() => ann)]);
  await using stranger = new Spoke(host.url);
  await Promise.all([assert.rejects(stranger.publish("chat", "hello"), { code: "forbidden" }), logIn(() => undefined)]);
});

for (const protocol of ["ollie.v1", "basic"]) {
  Deno.test(`a Spoke loses nothing when a server that selects ${protocol} drops its first frame`, async () => {
    await using host = startHost(protocol);
    await using spoke = new Spoke(host.url);
    await using events = spoke.subscribe("chat");
    const results = [assert.rejects(spoke.publish("secret", 1), { code: "forbidden" }), spoke.publish("chat", 2)];
    const socket = await host.accept();
    await once(socket, "message");
    host.hub.addConnection(socket, { access: ann });
    await Promise.all(results);
    assert.equal((await events.next()).value?.detail, 2);
  });
}
