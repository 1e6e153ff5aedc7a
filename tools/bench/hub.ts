/**
 * The hub: its throughput to many WebSockets, compared with Bun's `publish` and with nats-server, and the costs of
 * connections and topics.
 */
import { OFFER } from "../../lib/protocols/hub/agreement.ts";
import { openRawBus } from "../../lib/backends/open_raw.ts";
import type { HubTransport } from "../../lib/servers/hub/mod.ts";
import { formatThousands, measureMs, type Row, runInterleaved } from "./measure.ts";
import { measureAllProtocols } from "./one_process.ts";
import { installNpmPackages, NATS_SERVER, PEERS_DIRECTORY, requirePrograms } from "./peers.ts";
import { Server, startOllie } from "./server.ts";
import { buildWsload, HUB_LOAD, type LoadOptions } from "./wsload.ts";

const ROUNDS = 5;

const BUN_LOAD = { ...HUB_LOAD, subscribe: "s" };

/** nats-server speaks its own protocol in the frames. */
const CONNECT = 'CONNECT {"verbose":false}\r\n';
const NATS_LOAD = {
  join: CONNECT,
  subscribe: `${CONNECT}SUB color 1\r\n`,
  publish: "PUB color 101\r\n%s~\r\n",
  mark: "~",
};

/** Runs all benchmarks of the hub. */
export async function benchHub(scratch: string): Promise<Row[]> {
  return [
    ...await compareWithPeers(scratch),
    await measureMemory("ws"),
    await measureMemory("deno"),
    await measureTopics(),
    await measurePublishLatency(),
    ...await measureAllProtocols(scratch),
  ];
}

function startHub(transport: HubTransport): Promise<Server> {
  return startOllie("hub", "--listen", "127.0.0.1:0", "--transport", transport, "--max-connections=10000", "mem:");
}

/** Starts nats-server. The first address that it reports is that of its WebSockets. */
function startNats(scratch: string): Promise<Server> {
  requirePrograms(NATS_SERVER);
  const configuration = `${scratch}/nats.conf`;
  Deno.writeTextFileSync(configuration, "listen: 127.0.0.1:-1\nwebsocket { listen: 127.0.0.1:-1, no_tls: true }\n");
  return Server.start([NATS_SERVER, "--config", configuration], "stderr");
}

async function compareWithPeers(scratch: string): Promise<Row[]> {
  const wsload = await buildWsload(scratch);
  const packages = await installNpmPackages();
  await using onWs = await startHub("ws");
  await using onDeno = await startHub("deno");
  await using bun = await Server.start([`${packages}/node_modules/.bin/bun`, `${PEERS_DIRECTORY}/bun.js`], "stdout");
  await using nats = await startNats(scratch);

  const rate = ({ port }: Server, options: LoadOptions) => async () =>
    (await wsload(port, { conns: 1000, window: 50, messages: 4000, ...options })).rate;
  const [ws, denoBatches, deno, bunRate, natsRate] = await runInterleaved(
    ROUNDS,
    rate(onWs, HUB_LOAD),
    rate(onDeno, { ...HUB_LOAD, offer: OFFER, greetings: 1 }),
    rate(onDeno, { ...HUB_LOAD, messages: 200 }),
    rate(bun, BUN_LOAD),
    rate(nats, NATS_LOAD),
  );
  const time = ({ port }: Server, options: LoadOptions) => async () =>
    (await wsload(port, { conns: 100, window: 1, messages: 1000, ...options })).time;
  const [wsTime, denoTime, bunTime] = await runInterleaved(
    ROUNDS,
    time(onWs, HUB_LOAD),
    time(onDeno, HUB_LOAD),
    time(bun, BUN_LOAD),
  );
  const fanOutLabel = "deliveries to 1,000 subscribers";
  const latencyLabel = "one event to 100 subscribers";
  return [
    { label: `\`ws\`: ${fanOutLabel}`, unit: "/s", value: ws, baseline: ["Bun", bunRate] },
    { label: `\`ws\`: ${fanOutLabel}`, unit: "/s", value: ws, baseline: ["nats-server", natsRate] },
    { label: `\`deno\`: ${fanOutLabel}`, unit: "/s", value: deno, baseline: ["Bun", bunRate] },
    { label: "`deno`: the same in batches", unit: "/s", value: denoBatches, baseline: ["Bun", bunRate] },
    { label: `\`ws\`: ${latencyLabel}`, unit: "ms", value: wsTime, baseline: ["Bun", bunTime] },
    { label: `\`deno\`: ${latencyLabel}`, unit: "ms", value: denoTime, baseline: ["Bun", bunTime] },
  ];
}

/** Returns a client whose subscriptions the hub has accepted. */
async function connect(port: number, topics: readonly string[]): Promise<WebSocket> {
  const socket = new WebSocket(`ws://127.0.0.1:${port}/`);
  await new Promise((resolve, reject) => {
    socket.onopen = resolve;
    socket.onerror = () => reject(new Error(`cannot connect to the hub at port ${port}`));
  });
  if (topics.length > 0) socket.send(JSON.stringify({ type: "__subscribe", payload: { topic: topics } }));
  socket.send(JSON.stringify({ type: "__ping", payload: null }));
  await new Promise((resolve) => socket.onmessage = resolve);
  return socket;
}

async function measureMemory(transport: HubTransport): Promise<Row> {
  const count = 5000;
  const concurrency = 100;
  await using server = await startHub(transport);
  const before = server.memory;
  const sockets: WebSocket[] = [];
  while (sockets.length < count) {
    const batch = Array.from({ length: concurrency }, (_, i) => connect(server.port, [`user:${sockets.length + i}`]));
    sockets.push(...await Promise.all(batch));
  }
  const value = (server.memory - before) * 1024 / count;
  for (const socket of sockets) socket.close();
  return { label: `\`${transport}\`: memory for each of ${formatThousands(count)} clients`, unit: "KB", value };
}

/** With Nagle's algorithm in the client, an event over 1 KB takes 40 ms. */
async function measurePublishLatency(): Promise<Row> {
  await using server = await startHub("ws");
  await using bus = await openRawBus(`ws://127.0.0.1:${server.port}`);
  const time = (bytes: number) => () => measureMs(() => bus.publish("color", "x".repeat(bytes)));
  const [value, small] = await runInterleaved(1000, time(2000), time(100));
  return { label: "`ws`: `await publish` of 2,000 bytes", unit: "ms", value, baseline: ["100 bytes", small] };
}

async function measureTopics(): Promise<Row> {
  await using large = await startHub("ws");
  await using small = await startHub("ws");
  const [value, few] = await runInterleaved(
    3000,
    await prepareTopicLatency(large, 100_000),
    await prepareTopicLatency(small, 10),
  );
  return { label: "`ws`: one event among 100,000 topics", unit: "ms", value, baseline: ["10 topics", few] };
}

/** Subscribes ten clients to a tenth of some topics each. Returns a function that times one event to one of them. */
async function prepareTopicLatency({ port }: Server, topics: number): Promise<(round: number) => Promise<number>> {
  const subscribers = await Array.fromAsync(
    { length: 10 },
    (_, i) => connect(port, Array.from({ length: topics / 10 }, (_, n) => `user:${n * 10 + i}`)),
  );
  const publisher = await connect(port, []);
  return (round) =>
    measureMs(() => {
      const topic = round * 7919 % topics;
      publisher.send(JSON.stringify({ type: "user", id: `${topic}`, payload: "x".repeat(100) }));
      return new Promise((resolve) => subscribers[topic % 10].onmessage = resolve);
    });
}
