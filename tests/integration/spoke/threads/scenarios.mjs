// Uses worker.mjs in Deno, Node or a browser, and prints one line for each scenario. It terminates no worker, so
// Node exits only if each Spoke and each Hub has released its worker.
import { MemoryBus } from "../../../../lib/backends/memory/memory_bus.ts";
import { Hub } from "../../../../lib/servers/hub/hub.ts";
import { Spoke } from "../../../../lib/spoke/mod.ts";

const isBrowser = "document" in globalThis;
const isNode = !("Worker" in globalThis);
const { Worker } = isNode ? await import("node:worker_threads") : globalThis;

let worker;

function waitFor(word) {
  return new Promise((resolve) => {
    const receive = ({ said }) => said === word && resolve(word);
    if (isNode) worker.on("message", receive);
    else worker.addEventListener("message", ({ data }) => receive(data));
  });
}

function send(command, answer) {
  worker.postMessage({ command });
  return answer && waitFor(answer);
}

function hear(spoke, name) {
  return new Promise((resolve) => spoke.addEventListener(name, ({ detail }) => resolve(detail)));
}

function tryPublish(spoke) {
  return spoke.publish("ping").then(() => "published", ({ code }) => code);
}

function handleErrors(worker) {
  if (isNode) worker.on("error", () => {});
  else worker.addEventListener("error", (event) => event.preventDefault());
  return worker;
}

async function connectPeer() {
  const spoke = new Spoke(worker);
  send("connect");
  await hear(spoke, "hello");
  return spoke;
}

async function connectHub() {
  await send("connect", "created");
  const bus = new MemoryBus();
  const hub = new Hub(bus);
  hub.addConnection(worker);
  await bus.subscribe("hello").next();
  return { bus, hub, close: () => hub.close().then(() => bus.close()) };
}

const scenarios = {
  async lateWorker() {
    const spoke = new Spoke(worker);
    const heard = ["hello", "ping", "pong"].map((name) => hear(spoke, name));
    spoke.publish("ping", "12");
    await send("echo", "echo");
    send("connect");
    return await Promise.all(heard).finally(() => spoke.close());
  },
  async lateParent() {
    await send("connect", "created");
    const spoke = new Spoke(worker);
    const heard = [hear(spoke, "hello"), spoke.request("double", 21).then(({ detail }) => detail)];
    return await Promise.all(heard).finally(() => spoke.close());
  },
  async ownMessages() {
    const spoke = await connectPeer();
    for (const own of ["text", '{"type":"ping","payload":"own"}', { type: "ping" }, new Uint8Array(1)]) {
      worker.postMessage(own);
    }
    spoke.publish("ping", "event");
    return await Promise.all([hear(spoke, "pong"), send("echo", "echo")]).finally(() => spoke.close());
  },
  async parentCloses() {
    const spoke = await connectPeer();
    await Promise.all([waitFor("disconnected"), spoke.close()]);
    return [await tryPublish(spoke), await send("echo", "echo")];
  },
  async workerCloses() {
    const spoke = await connectPeer();
    const events = spoke.subscribe("last");
    send("finish");
    await hear(spoke, "__disconnected");
    const heard = [];
    try {
      for await (const { detail } of events) heard.push(detail);
    } catch ({ code }) {
      heard.push(code);
    }
    return [...heard, await send("echo", "echo")];
  },
  async workerIsMissing() {
    const missing = new Worker(new URL("missing.mjs", import.meta.url), { type: "module" });
    return await tryPublish(new Spoke(handleErrors(missing)));
  },
  async workerThrows() {
    const spoke = await connectPeer();
    handleErrors(worker);
    send("crash");
    if (!isBrowser) await hear(spoke, "__disconnected");
    return await tryPublish(spoke).finally(() => spoke.close());
  },
  async workerExits() {
    const spoke = await connectPeer();
    send("exit");
    // Only Node reports the exit.
    if (!isNode) {
      return await spoke.request("unanswered", 1, { timeoutMs: 1 }).catch(({ code }) => (spoke.close(), code));
    }
    await hear(spoke, "__disconnected");
    return [await tryPublish(spoke), await tryPublish(new Spoke(worker))];
  },
  async hubCloses() {
    const { bus, close } = await connectHub();
    const answer = await bus.request("double", "21");
    await Promise.all([waitFor("disconnected"), close()]);
    return [answer.text(), await send("echo", "echo")];
  },
  async workerLeavesHub() {
    const { hub, close } = await connectHub();
    await send("close", "closed");
    while (hub.stats.subscriptions > 0) await send("echo", "echo");
    return await send("echo", "echo").finally(close);
  },
  async workerAbandonsJob() {
    if (isBrowser) return "needs SQLite";
    const { bus, close } = await connectHub();
    const jobs = bus.work("group", "task");
    await jobs.ready;
    await Promise.all([bus.publish("task", "lamp"), send("hold", "holding")]);
    send(isNode ? "exit" : "close");
    const { value: job } = await jobs.next();
    await job.ack();
    await close();
    return job.text();
  },
};

for (const [name, run] of Object.entries(scenarios)) {
  worker = new Worker(new URL("worker.mjs", import.meta.url), { type: "module" });
  await waitFor("loaded");
  console.log(name, JSON.stringify(await run()));
  // A web worker never exits by itself, also without listeners.
  send(isNode ? "release" : "exit");
}
