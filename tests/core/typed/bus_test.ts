/** The typed API on a SQLite bus, at a hub's address, and on a `Spoke`. */
import assert from "node:assert/strict";
import { AbstractBus, MemoryBus, wrapBus } from "../../../lib/backends/mod.ts";
import { Access, createHubHandler, Hub, serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { type Bus, link, openBus, type OpenedBus, reply } from "../../../mod.ts";
import { captureConsole } from "../../support/console.ts";
import { take } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { testTypedBus } from "./bus_suite.ts";

const locate = (directory: string) => `sqlite:${directory}/bus.db`;

function throughHub(connect: (url: string) => Bus | Promise<Bus>) {
  return async (store: OpenedBus, stack: AsyncDisposableStack) =>
    await connect(stack.use(await serveHub(store, { port: 0, dashboard: false })).url);
}

testTypedBus({ name: "a SQLite bus", locate });
testTypedBus({ name: "a hub's address", locate, connect: throughHub(openBus) });
testTypedBus({ name: "a Spoke", locate, connect: throughHub((url) => new Spoke(url)) });

Deno.test("a request asks for its answer in the inbox of the wrapped bus", async () => {
  await using raw = Object.assign(new MemoryBus(), { inbox: () => Promise.resolve("reply.ann") });
  await using requests = raw.subscribe("double");
  const asking = wrapBus(raw).request("double", 21);
  const [request] = await take(requests, 1);
  await Promise.all([reply(raw, request, "42"), asking]);
  assert.match(request.headers?.["reply-to"] ?? "", /^reply\.ann./);
});

Deno.test("a bus without schedules or jobs has their methods, which reject", async () => {
  class LiveBus extends AbstractBus {
    readonly #bus = new MemoryBus();
    publish = this.#bus.publish.bind(this.#bus);
    identity = this.#bus.identity.bind(this.#bus);
    protected subscribeTo = this.#bus.subscribe.bind(this.#bus);
    protected closeBackend = this.#bus.close.bind(this.#bus);
  }
  await using bus = wrapBus(new LiveBus());
  const calls = [bus.later.list(), bus.later.cancel({ name: "n", key: "k" }), bus.jobs.list(), bus.state("n").ready];
  await Promise.all(calls.map((call) => assert.rejects(call, { code: "unsupported" })));
});

Deno.test("openBus and Spoke refuse an unknown option, and a Spoke a cursor", async () => {
  await assert.rejects(openBus("mem:", Object({ synch: false })), /the option synch is unknown; did you mean sync\?/);
  assert.throws(() => new Spoke("ws://127.0.0.1:1", Object({ tokens: "s3cret" })), /did you mean token\?/);
  const { port1, port2 } = new MessageChannel();
  await using spoke = new Spoke(port1);
  await using _peer = new Spoke(port2);
  assert.throws(() => spoke.subscribe("n", { cursor: "file" }), { code: "unsupported" });
});

Deno.test("a worker survives an onError that throws", async () => {
  using warnings = captureConsole("warn");
  await using bus = await openBus("mem:");
  const onError = () => Promise.reject(new Error("no log"));
  const worker = bus.work("g", "n", () => Promise.reject("no"), { retries: 0, onError });
  await bus.publish("n");
  assert.deepEqual(await worker.drain(), { dead: 1 });
  assert.match(warnings.messages.join(), /^ollie: onError failed: Error: no log/);
});

Deno.test("a user cancels only the keys of their own name", async () => {
  await using store = await openBus("mem:");
  const tokens = await Tokens.parse("ann-token ann pub=> schedule=>\nbob-token bob pub=> schedule=>\n");
  await using hub = await serveHub(store, { port: 0, dashboard: false, tokens });
  await using ann = await openBus(hub.url, { token: "ann-token" });
  await using bob = new Spoke(hub.url, { token: "bob-token" });
  const reminder = { name: "overdue:7", key: "reminder" };
  await ann.publish(reminder.name, 1, { delayMs: 60_000, key: reminder.key });
  assert.deepEqual([await bob.later.cancel(reminder), await ann.later.cancel(reminder)], [false, true]);
  for (const query of ["", "topic=n", "id=1&key=k"]) {
    const headers = { authorization: "Bearer ann-token" };
    const response = await fetch(`${hub.url}/later?${query}`, { method: "DELETE", headers });
    assert.match(await response.text(), /name it by id=ID, or by topic=TOPIC&key=KEY/);
    assert.equal(response.status, 400);
  }
});

Deno.test("a client sends a delay and not a time, since its clock may be wrong", async () => {
  const sent = Promise.withResolvers<{ due: string }>();
  await using bus = await openBus("mem:");
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  const socket = new WebSocket(hub.url, ["ollie.v1"]);
  const send = socket.send.bind(socket);
  socket.send = (text) => {
    if (String(text).includes('"due"')) sent.resolve(JSON.parse(String(text)));
    send(text);
  };
  await using spoke = new Spoke(socket);
  await spoke.publish("tea", null, { delayMs: 86_400_000 });
  assert.match((await sent.promise).due, /^86\d{6}ms$/);
});

Deno.test("servers and links refuse an unknown option, and a value that is not a bus", async () => {
  await using bus = await openBus("mem:");
  const hub = new Hub(bus);
  const calls: [() => unknown, RegExp][] = [
    [() => serveHub(bus, Object({ port: 0, token: "s3cret" })), /did you mean tokens\?/],
    [
      () => serveHub(bus, Object({ port: 0, tokens: "s3cret ann" })),
      /takes the result of await Tokens.parse\(text\)[^"]*$/,
    ],
    [() => createHubHandler(bus, Object({ anonymous: "false" })), /anonymous takes true or false/],
    [() => hub.addConnection({ send() {}, close() {} }, Object({ acess: new Access({}) })), /did you mean access\?/],
    [() => link(bus, bus, Object({ filters: "n" })), /did you mean filter\?/],
    [() => link(Object("mem:").valueOf(), bus), /pass the result of await openBus/],
    [() => serveHub(Object(Promise.resolve(bus)), { port: 0 }), /pass the result of await openBus/],
  ];
  for (const [call, message] of calls) await assert.rejects(async () => await call(), { code: "invalid", message });
  await hub.close();
});

Deno.test("a mounted hub has a dashboard only if it is asked for one", async () => {
  await using bus = await openBus("mem:");
  for (const [dashboard, status] of [[undefined, 404], [true, 200]] as const) {
    await using hub = await createHubHandler(bus, { anonymous: true, dashboard });
    const responses = await Promise.all(["", "spoke.js"].map((path) => hub(new Request(`http://127.0.0.1/${path}`))));
    assert.deepEqual(responses.map(({ status }) => status), [status, 200]);
  }
});

Deno.test("a state is complete when it is ready, also at a hub whose bus is another hub", async () => {
  using directory = temporaryDirectory();
  await using store = await openBus(locate(directory.path));
  await Promise.all(Array.from({ length: 300 }, (_, id) => store.publish({ type: "stock", id }, "x".repeat(5000))));
  await using owner = await serveHub(store, { port: 0, dashboard: false });
  await using remote = await openBus(owner.url);
  await using front = await serveHub(remote, { port: 0, dashboard: false });
  await using spoke = new Spoke(front.url);
  const stock = spoke.state("stock:*");
  await stock.ready;
  assert.equal(stock.size, 300);
});
