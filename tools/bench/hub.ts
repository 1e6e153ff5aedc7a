/**
 * The hub: its throughput to many WebSockets, compared with Bun's `publish` and with nats-server, and the
 * costs of connections and topics.
 */
import { CLI, median, type Row, RUN, temporaryDirectory, thousands } from "./measure.ts";
import { installPeers, PEERS } from "./peers.ts";
import { has, Server } from "./server.ts";
import { buildWsload, type Load, wsload } from "./wsload.ts";
import { HEAP } from "../release/program.ts";
import type { HubTransport } from "../../lib/hub/mod.ts";

/** The package that the hub is compared with. */
export const BUN = "bun@1.4.5";

const ROUNDS = 7;

/** The message that each contender receives and forwards: an envelope with 100 bytes. */
const EVENT = '{"type":"color","id":"","payload":"%s"}';
const SUBSCRIBE = JSON.stringify({ type: "__subscribe", payload: { topic: "color" } });
const SUBSCRIBE_TO_PEER = "s";
const BATCH = "ollie.batch.v1";

/** Runs all benchmarks of the hub. */
export async function hub(): Promise<Row[]> {
  using directory = temporaryDirectory();
  return [...await againstPeers(directory.path), await memory("ws"), await memory("deno"), await topics()];
}

/** The same for nats-server, which speaks its own protocol in the frames. */
const CONNECT = 'CONNECT {"verbose":false}\r\n';
const NATS_LOAD = {
  join: CONNECT,
  subscribe: `${CONNECT}SUB color 1\r\n`,
  publish: "PUB color 101\r\n%s~\r\n",
  mark: "~",
};

function startHub(transport: HubTransport): Promise<Server> {
  const args = ["hub", "--listen", "127.0.0.1:0", "--transport", transport];
  return Server.start([...RUN, HEAP, "--allow-net", CLI, ...args], "stderr");
}

/** Starts nats-server. The first address that it reports is that of its WebSockets. */
function startNats(directory: string): Promise<Server> {
  const configuration = `${directory}/nats.conf`;
  Deno.writeTextFileSync(configuration, "listen: 127.0.0.1:-1\nwebsocket { listen: 127.0.0.1:-1, no_tls: true }\n");
  return Server.start(["nats-server", "--config", configuration], "stderr");
}

// Compared with others.

async function againstPeers(directory: string): Promise<Row[]> {
  const load = await buildWsload(directory);
  const peers = await installPeers(BUN);
  if (load === undefined || peers === undefined || !has("nats-server")) {
    console.error("skipped the comparison of hubs: it needs a C compiler, nats-server, and npm, which installs Bun");
    return [];
  }
  await using onWs = await startHub("ws");
  await using onDeno = await startHub("deno");
  await using bun = await Server.start([`${peers}/node_modules/.bin/bun`, `${PEERS}/bun.js`], "stdout");
  await using nats = await startNats(directory);

  const many = { conns: 1000, window: 50, messages: 4000 };
  const single = { conns: 100, window: 1, messages: 2000 };
  const contenders = {
    bun: [bun, { ...many, subscribe: SUBSCRIBE_TO_PEER }],
    ws: [onWs, many],
    wsBatches: [onWs, { ...many, protocol: BATCH }],
    deno: [onDeno, { ...many, messages: 200 }],
    denoBatches: [onDeno, { ...many, protocol: BATCH }],
    nats: [nats, { ...many, ...NATS_LOAD }],
    bunSingle: [bun, { ...single, subscribe: SUBSCRIBE_TO_PEER }],
    wsSingle: [onWs, single],
    denoSingle: [onDeno, single],
  } as const;
  type Name = keyof typeof contenders;
  const loads = new Map<string, Load[]>();
  // In turn, so that the load of the machine affects all.
  for (let round = 0; round < ROUNDS; round++) {
    for (const [name, [{ port }, options]] of Object.entries(contenders)) {
      const measured = await wsload(load, port, { publish: EVENT, subscribe: SUBSCRIBE, ...options });
      loads.set(name, [...loads.get(name) ?? [], measured]);
    }
  }
  const middle = (name: Name, of: keyof Load) => median(loads.get(name)?.map((load) => load[of]) ?? []);
  const rates = (name: Name, peer: Name = "bun") => {
    const [ours, theirs] = [middle(name, "rate"), middle(peer, "rate")];
    return `${(ours / theirs).toFixed(2)} × (${thousands(ours)}/s to ${thousands(theirs)}/s)`;
  };
  const times = (name: Name) => {
    const [ours, theirs] = [middle(name, "time"), middle("bunSingle", "time")];
    return `${(ours / theirs).toFixed(2)} × (${ours} ms to ${theirs} ms)`;
  };
  const target = "at least 1 × Bun's `publish`";
  const one = "one event to 100 subscribers, until the last of them has it";
  return [
    { what: "hub on `ws`: events of 100 bytes to 1,000 subscribers, 50 at a time", target, measured: rates("ws") },
    { what: "hub on `ws`: the same in batches", target, measured: rates("wsBatches") },
    { what: "hub on `deno`: the same in batches", target, measured: rates("denoBatches") },
    {
      what: "hub on `deno`: the same without batches",
      target: "none; against Bun's `publish`",
      measured: rates("deno"),
    },
    {
      what: "hub on `ws`: the same without batches",
      target: "none; against nats-server's WebSocket",
      measured: rates("ws", "nats"),
    },
    { what: `hub on \`ws\`: ${one}`, target: "at most 1.3 × Bun's `publish`", measured: times("wsSingle") },
    { what: `hub on \`deno\`: ${one}`, target: "at most 1.3 × Bun's `publish`", measured: times("denoSingle") },
  ];
}

// The hub alone.

/** Returns a client whose subscriptions the hub has accepted. */
async function connect(port: number, topics: readonly string[]): Promise<WebSocket> {
  const socket = new WebSocket(`ws://127.0.0.1:${port}/`);
  await new Promise((resolve, reject) => {
    socket.onopen = resolve;
    socket.onerror = () => reject(new Error("the hub cannot be reached"));
  });
  if (topics.length > 0) socket.send(JSON.stringify({ type: "__subscribe", payload: { topic: topics } }));
  socket.send(JSON.stringify({ type: "__ping", payload: null }));
  await new Promise((resolve) => socket.onmessage = resolve);
  return socket;
}

async function memory(transport: HubTransport): Promise<Row> {
  const count = 5000;
  const atOnce = 100;
  await using server = await startHub(transport);
  const before = server.memory;
  const sockets: WebSocket[] = [];
  while (sockets.length < count) {
    const some = Array.from({ length: atOnce }, (_, i) => connect(server.port, [`user:${sockets.length + i}`]));
    sockets.push(...await Promise.all(some));
  }
  const each = (server.memory - before) * 1024 / count;
  for (const socket of sockets) socket.close();
  return {
    what: `hub on \`${transport}\`: memory for each of ${thousands(count)} connections with one subscription`,
    target: transport === "ws" ? "at most 25 KB" : "none",
    measured: `${Math.round(each)} KB`,
  };
}

/** A hub with a number of topics. One of ten connections is subscribed to each. */
class Topics implements AsyncDisposable {
  readonly times: number[] = [];
  readonly #server: Server;
  readonly #publisher: WebSocket;
  readonly #subscribers: readonly WebSocket[];
  readonly #topics: number;

  private constructor(server: Server, publisher: WebSocket, subscribers: readonly WebSocket[], topics: number) {
    this.#server = server;
    this.#publisher = publisher;
    this.#subscribers = subscribers;
    this.#topics = topics;
  }

  static async start(topics: number): Promise<Topics> {
    const server = await startHub("ws");
    const subscribers: WebSocket[] = [];
    for (let i = 0; i < 10; i++) {
      subscribers.push(
        await connect(server.port, Array.from({ length: topics / 10 }, (_, n) => `user:${n * 10 + i}`)),
      );
    }
    return new Topics(server, await connect(server.port, []), subscribers, topics);
  }

  /** Publishes one event and measures the time until its subscriber has received it. */
  async measure(which: number): Promise<void> {
    const topic = which % this.#topics;
    const received = new Promise((resolve) => this.#subscribers[topic % 10].onmessage = resolve);
    const began = performance.now();
    this.#publisher.send(JSON.stringify({ type: "user", id: `${topic}`, payload: "x".repeat(100) }));
    await received;
    this.times.push(performance.now() - began);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const socket of [this.#publisher, ...this.#subscribers]) socket.close();
    await this.#server[Symbol.asyncDispose]();
  }
}

async function topics(): Promise<Row> {
  await using few = await Topics.start(10);
  await using many = await Topics.start(100_000);
  for (let i = 0; i < 3000; i++) {
    await few.measure(i * 7919);
    await many.measure(i * 7919);
  }
  const [fewTime, manyTime] = [few, many].map(({ times }) => median(times));
  return {
    what: "hub: 100,000 topics with one subscriber each, one event to one of them",
    target: "at most 1.5 × the time with 10 topics",
    measured: `${(manyTime / fewTime).toFixed(2)} × (${manyTime.toFixed(2)} ms to ${fewTime.toFixed(2)} ms)`,
  };
}
