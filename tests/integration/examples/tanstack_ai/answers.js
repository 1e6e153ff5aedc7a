/**
 * Tests of the resumable answers of examples/tanstack-ai. The arguments are the addresses of a bus, of a second bus
 * whose answers may expire at once, and of the first bus's store, which differs from that bus at a hub.
 */
import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { EventEmitter, once } from "node:events";
import { cpSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import process from "node:process";
import { after, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { openBus } from "@ollie/ollie";
import "@ollie/ollie/nats";

// Only the test's project has these modules.
const { fetchServerSentEvents } = await import("@tanstack/ai-client");
const { openRun } = await import("./durability.ts");

const [address, briefAddress, storeAddress] = process.argv.slice(2);
const bus = await openBus(address);
const store = await openBus(storeAddress);
after(() => Promise.all([bus.close(), store.close()]));

/** The model pauses between these. Its tokens have four UTF-16 units, so they split some of the emojis. */
const FIRST_HALF = "ünï😀 1.10\n".repeat(40);
const ANSWER = `${FIRST_HALF}|${" begin end".repeat(40)}`;

/** The bytes of its response after which the proxy cuts a connection. */
const CUT_BYTES = 1501;

const EXPIRED = "cannot resume the answer: it is unknown or has expired; ask again";

/** Starts a process with the example's routes, after replacing some texts in the example's files. */
async function startService(t, replacements = {}) {
  const home = mkdtempSync("service");
  for (const file of ["app.ts", "fake_app.js", "server.js"]) cpSync(file, `${home}/${file}`);
  for (const file of ["route.ts", "durability.ts"]) {
    const pairs = Object.entries({ "sqlite:../chats.db": address, ...replacements });
    writeFileSync(`${home}/${file}`, pairs.reduce((code, pair) => code.replace(...pair), readFileSync(file, "utf8")));
  }
  const child = fork(`${home}/server.js`, { execArgv: [] });
  const exited = once(child, "exit");
  const kill = () => (child.kill("SIGKILL"), exited);
  t.after(kill);
  const [port] = await Promise.race([once(child, "message"), exited.then(() => assert.fail("the service has exited"))]);
  return { port, kill, resumeModel: () => child.send("resume") };
}

/** Starts a proxy that cuts each connection after `CUT_BYTES`. `pickPort` gets the number of the connection. */
async function startProxy(t, pickPort) {
  const proxy = { cuts: 0 };
  let connections = 0;
  const listener = createServer((client) => {
    const server = connect(pickPort(connections++), "127.0.0.1");
    for (const socket of [client, server]) socket.on("error", () => {});
    client.on("close", () => server.destroy()).pipe(server);
    let left = CUT_BYTES;
    server.on("close", () => client.end()).on("data", (bytes) => {
      client.write(bytes.subarray(0, left));
      if ((left -= bytes.length) > 0) return;
      proxy.cuts++;
      server.destroy();
    });
  });
  await once(listener.listen(0, "127.0.0.1"), "listening");
  t.after(() => listener.close());
  return Object.assign(proxy, { port: listener.address().port });
}

function createConnection({ port }, user = "ann") {
  // A fresh connection for each request keeps a cut from hitting the start of an answer, which no client can resume.
  const fetchClient = (url, init) => fetch(url, { ...init, headers: { ...init.headers, user, connection: "close" } });
  const reconnect = { initialDelayMs: 1, maxDelayMs: 50, maxAttempts: 1000 };
  return fetchServerSentEvents(`http://127.0.0.1:${port}/api/chat`, { fetchClient, reconnect });
}

function ask(service, runId, content = ANSWER, user = "ann") {
  const messages = [{ role: "user", content }];
  return new Reader(createConnection(service, user).connect(messages, {}, undefined, { threadId: "thread", runId }));
}

function join(service, runId, user) {
  return new Reader(createConnection(service, user).joinRun(runId));
}

/** Collects the chunks of a run. `result` resolves to its text and its error. */
class Reader extends EventEmitter {
  chunks = [];
  text = "";

  constructor(chunks) {
    super();
    this.result = this.#read(chunks);
  }

  async #read(chunks) {
    for await (const chunk of chunks) {
      this.chunks.push(chunk);
      if (chunk.type === "TEXT_MESSAGE_CONTENT") this.text += chunk.delta;
      this.emit("chunk");
    }
    return { text: this.text, error: this.chunks.find(({ type }) => type === "RUN_ERROR")?.message };
  }

  async waitForPause() {
    while (this.text !== FIRST_HALF) {
      await Promise.race([once(this, "chunk"), this.result.then(({ error }) => assert.fail(`ended early: ${error}`))]);
    }
  }
}

async function until(check) {
  while (!await check()) await setTimeout(20);
}

const readEvents = (bus, filter) => Array.fromAsync(bus.subscribe(filter, { from: "start", until: "now" }));
const startRun = (runId, on = bus) => openRun(on, new Request(`http://a/?runId=${runId}`, { method: "POST" }), "ann");
const createChunks = (...names) => names.map((name) => ({ type: "CUSTOM", name, value: {} }));

test("an answer arrives whole through cut connections to two processes, live and as a late join", async (t) => {
  const services = await Promise.all([startService(t), startService(t)]);
  const proxy = await startProxy(t, (number) => services[number % 2].port);
  const asker = ask(proxy, "cut");
  await asker.waitForPause();
  const joiner = join(proxy, "cut");
  await joiner.waitForPause();
  services[0].resumeModel();
  assert.deepEqual(await asker.result, { text: ANSWER, error: undefined });
  const late = join(proxy, "cut");
  for (const reader of [joiner, late]) {
    await reader.result;
    assert.deepEqual(reader.chunks, asker.chunks);
  }
  assert(proxy.cuts >= Math.floor(3 * JSON.stringify(asker.chunks).length / CUT_BYTES), `only ${proxy.cuts} cuts`);
});

/** Imitates a page of the service. `skipMinute` fires the timer with which client.ts watches its connection. */
function imitatePage(t, { port }) {
  const stored = new Map();
  globalThis.localStorage = { getItem: (key) => stored.get(key) ?? null, setItem: stored.set.bind(stored) };
  const { fetch, setTimeout: startTimer } = globalThis;
  t.mock.method(globalThis, "fetch", (path, init) => fetch(`http://127.0.0.1:${port}${path}`, init));
  t.mock.method(console, "log", () => {});
  let onSilence;
  t.mock.method(globalThis, "setTimeout", (call, ms, ...args) => {
    if (ms === 60_000) return void (onSilence = call);
    // The client abandons a join after two seconds, which a busy machine can exceed.
    return startTimer(call, ms === 2000 ? 60_000 : ms, ...args);
  });
  return { stored, skipMinute: () => onSilence() };
}

const readTexts = ({ client }) => client.getMessages().map(({ parts }) => parts[0]?.content);

test("the example's client replaces a connection that has gone silent", async (t) => {
  const service = await startService(t);
  const serverSockets = [];
  const proxy = createServer((client) => {
    const server = connect(service.port, "127.0.0.1").on("error", () => {});
    client.on("error", () => {}).on("close", () => server.destroy()).pipe(server).pipe(client);
    serverSockets.push(server);
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  t.after(() => proxy.close());
  const { skipMinute } = imitatePage(t, proxy.address());

  const page = await import("./client.ts?silent");
  const answered = page.client.sendMessage(ANSWER);
  await until(() => readTexts(page)[1] === FIRST_HALF);
  for (const socket of serverSockets) socket.unpipe();
  service.resumeModel();
  skipMinute();
  await answered;
  assert.deepEqual(readTexts(page), [ANSWER, ANSWER]);
});

test("the example's client completes an answer after a reload", async (t) => {
  const service = await startService(t);
  const { stored } = imitatePage(t, service);

  const page = await import("./client.ts");
  page.client.sendMessage(ANSWER);
  await until(() => readTexts(page)[1] === FIRST_HALF);
  // A page that is unloaded stores nothing more.
  const atUnload = new Map(stored);
  page.client.stop();
  page.client.dispose();
  globalThis.localStorage = { getItem: (key) => atUnload.get(key) ?? null, setItem() {} };

  const reloaded = await import("./client.ts?reloaded");
  service.resumeModel();
  await until(() => !reloaded.client.getIsLoading());
  assert.deepEqual(readTexts(reloaded), [ANSWER, ANSWER]);
});

test("a repeated POST replays the run, and does not call the model again", async (t) => {
  const service = await startService(t);
  await ask(service, "repeated", "first").result;
  assert.deepEqual(await ask(service, "repeated", "second").result, { text: "first", error: undefined });
});

test("a POST replays a run whose key the bus has forgotten", async () => {
  await bus.publish("run:ann.forgotten", "begin");
  assert.equal((await startRun("forgotten")).resumeFrom(), "-1");
});

test("a client cannot read or write the run of another user", async (t) => {
  const service = await startService(t);
  await ask(service, "private", "secret", "ann.lee").result;
  for (const user of ["bob", "*", "ann.*", ">"]) {
    assert.deepEqual(await join(service, "private", user).result, { text: "", error: EXPIRED });
  }
  for (const runId of ["lee.private", "*", ">", "", "x".repeat(300)]) {
    await assert.rejects(join(service, runId, "ann").result, /500/);
  }
  assert.equal((await ask(service, "private", "other", "bob").result).text, "other");
  assert.equal((await join(service, "private", "ann.lee").result).text, "secret");
});

test("a client gets an error for an answer that is unknown, or has lost its beginning", async (t) => {
  const service = await startService(t);
  assert.deepEqual(await join(service, "unknown").result, { text: "", error: EXPIRED });
  await ask(service, "old", FIRST_HALF).result;
  await store.prune({ filter: "run:ann.old", keep: 20 });
  assert.deepEqual(await join(service, "old").result, { text: "", error: EXPIRED });
});

test("a client gets the stored part and an error when the writer has died", async (t) => {
  const [writer, other] = await Promise.all([startService(t), startService(t, { "300_000": "500" })]);
  let { port } = writer;
  const asker = ask(await startProxy(t, () => port), "dead");
  await asker.waitForPause();
  port = other.port;
  await writer.kill();
  const expected = { text: FIRST_HALF, error: "cannot resume the answer: its writer has stopped; ask again" };
  assert.deepEqual(await asker.result, expected);
  assert.deepEqual(await join(other, "dead").result, expected);
});

test("the retention rule removes old answers, and no other events", async (t) => {
  const brief = await openBus(briefAddress);
  t.after(() => brief.close());
  await brief.publish("session.s1.agent.coder.state", "idle");
  const service = await startService(t, { "sqlite:../chats.db": briefAddress, "86_400_000": "1000" });
  assert.equal((await ask(service, "expiring", "soon gone").result).text, "soon gone");
  await until(async () => (await readEvents(brief, "run:*")).length === 0);
  assert.deepEqual(await join(service, "expiring").result, { text: "", error: EXPIRED });
  assert.deepEqual((await readEvents(brief, ">")).map(({ detail }) => detail), ["idle"]);
});

test("snapshot returns the stored chunks of an open run, and none of an unknown one", async () => {
  assert.deepEqual(await (await openRun(bus, new Request("http://a/?runId=none"), "ann")).snapshot(), []);
  const run = await startRun("snapshot");
  const chunks = createChunks("a", "b");
  const offsets = await run.append(chunks);
  assert.deepEqual(await run.snapshot(), chunks.map((chunk, index) => ({ offset: offsets[index], chunk })));
});

test("read returns the chunks after its offset, also beyond a terminal chunk, until the run is closed", async () => {
  const run = await startRun("tools");
  const chunks = [...createChunks("a"), { type: "RUN_FINISHED" }, ...createChunks("b")];
  const [offset] = await run.append(chunks);
  await run.close();
  assert.deepEqual((await Array.fromAsync(run.read(offset))).map(({ chunk }) => chunk), chunks.slice(1));
});

test("read refuses an offset of another run", async () => {
  const [foreign] = await (await startRun("foreign")).append(createChunks("a"));
  const run = await startRun("own");
  await run.close();
  for (const offset of [foreign, "nonsense"]) await assert.rejects(run.read(offset).next(), { message: EXPIRED });
});

test("read ends without an error when its signal is aborted", async () => {
  const run = await startRun("aborted");
  await run.append(createChunks("a"));
  const controller = new AbortController();
  const entries = run.read("-1", controller.signal);
  await entries.next();
  const waiting = entries.next();
  controller.abort();
  assert.equal((await waiting).done, true);
});

test("read fails if retention removes a chunk that it has yet to return", async () => {
  const run = await startRun("overtaken");
  await run.append(createChunks("a"));
  const entries = run.read("-1");
  await entries.next();
  await run.append(createChunks("b", "c"));
  await store.prune({ filter: "run:ann.overtaken", keep: 1 });
  await assert.rejects(entries.next(), { message: EXPIRED });
});

test("read follows an answer that lasts longer than the limit of silence", async () => {
  // On this bus, each deadline passes as soon as the stored events are read.
  const hasty = {
    publish: bus.publish.bind(bus),
    subscribe: (name, options) => bus.subscribe(name, { ...options, until: "now" }),
  };
  const run = await startRun("long", hasty);
  const entries = run.read("-1");
  for (const chunk of createChunks("a", "b", "c", "d")) {
    await run.append([chunk]);
    assert.deepEqual((await entries.next()).value.chunk, chunk);
  }
  await entries.return();
});
