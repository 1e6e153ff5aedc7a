/** A SQLite bus on a disk: against brokers that sync, a bare loop on SQLite, and honker's streams in SQLite. */
import { DatabaseSync } from "node:sqlite";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { createClient } from "@redis/client";
import { type RawSubscribeOptions, SqliteBus } from "../../lib/backends/mod.ts";
import { OLLIE, Running } from "../../tests/support/ollie.ts";
import { connectHttp, connectSpoke, connectWebSocket, createToken, measureRate } from "./durable.ts";
import { sleep } from "./interrupt.ts";
import {
  collectInterleaved,
  compareWithEmptyProgram,
  execute,
  formatThousands,
  measureMs,
  measurePerSecond,
  median,
  type Row,
  runInterleaved,
} from "./measure.ts";
import { HONKER, installPythonPackage, NATS_SERVER, PEERS_DIRECTORY, requirePrograms } from "./peers.ts";
import { readCpuMs } from "./process.ts";
import { fillBus, LINE, TOPIC } from "./publisher.ts";
import { startRedis } from "./redis.ts";
import { Server } from "./server.ts";
import { measureDeliveries, readLine, startSubscriber } from "./subscriber.ts";

const ROUNDS = 3;
const EVENTS = 200_000;
const PAYLOAD = new TextEncoder().encode(LINE);

/** Runs the benchmarks of publishing, replay and latency. */
export async function benchSqlite(scratch: string): Promise<Row[]> {
  requirePrograms(NATS_SERVER);
  const honker = [
    "env",
    `PYTHONPATH=${await installPythonPackage(HONKER)}`,
    "python3",
    `${PEERS_DIRECTORY}/honker_streams.py`,
  ];
  return [
    ...await compareServers(scratch),
    ...await compareLatency(scratch, honker),
    ...await comparePrograms(scratch, honker),
    await compareStart(scratch),
  ];
}

async function compareServers(disk: string): Promise<Row[]> {
  const createDirectory = () => Deno.makeTempDirSync({ dir: disk });
  const [webSocket, spoke, syncAlways, unsynced, periodicSync, redis, post, syncAlwaysEightClients] =
    await runInterleaved(
      ROUNDS,
      () => measureHub(createDirectory(), connectWebSocket, 100, 100_000),
      () => measureHub(createDirectory(), connectSpoke, 100, 100_000),
      () => measureJetStream(createDirectory(), "always", 1, 100),
      () => measureHub(createDirectory(), connectWebSocket, 100, 100_000, { sync: false }),
      () => measureJetStream(createDirectory(), "2m", 1, 100),
      () => measureRedis(createDirectory()),
      () => measureHub(createDirectory(), connectHttp, 8, 30_000, { hasToken: true }),
      () => measureJetStream(createDirectory(), "always", 8, 8),
    );
  const row = { label: "a hub acknowledges over WebSocket, 100 in flight", unit: "/s", value: webSocket } as const;
  const synced = "JetStream, `sync_interval: always`";
  return [
    { ...row, baseline: [synced, syncAlways] },
    { ...row, baseline: ["Redis, `appendfsync always`", redis] },
    { label: "the same from a `Spoke`", unit: "/s", value: spoke, baseline: ["WebSocket", webSocket] },
    {
      label: "over WebSocket with `--no-sync`",
      unit: "/s",
      value: unsynced,
      baseline: ["JetStream, a sync in two minutes", periodicSync],
    },
    {
      label: "by POST with a token, 8 connections",
      unit: "/s",
      value: post,
      baseline: [synced, syncAlwaysEightClients],
    },
  ];
}

async function measureHub(
  directory: string,
  open: typeof connectHttp,
  inFlight: number,
  events: number,
  { hasToken = false, sync = true } = {},
) {
  const { tokens, token } = await createToken(directory);
  const options = [...hasToken ? ["--tokens", tokens] : [], ...sync ? [] : ["--no-sync"]];
  await using hub = await Server.start(
    [...OLLIE, "hub", "-l", "0", ...options, `sqlite:${directory}/bus.db`],
    "stderr",
    {},
    "any core",
  );
  using client = await open({ port: hub.port, token: hasToken ? token : undefined });
  return await measureRate(client.publish, inFlight, events);
}

async function measureJetStream(directory: string, syncInterval: string, connections: number, inFlight: number) {
  const settings = `listen: "127.0.0.1:-1"\njetstream { store_dir: "${directory}", sync_interval: "${syncInterval}" }`;
  Deno.writeTextFileSync(`${directory}/conf`, settings);
  // Debian's release lacks `sync_interval`. `.ci/install` builds this one.
  await using server = await Server.start([NATS_SERVER, "-c", `${directory}/conf`], "stderr", {}, "any core");
  const opened = await Array.fromAsync({ length: connections }, () => connect({ port: server.port }));
  await (await jetstreamManager(opened[0])).streams.add({ name: "BENCH", subjects: [TOPIC] });
  const clients = opened.map((connection) => jetstream(connection));
  const rate = await measureRate((slot) => clients[slot % connections].publish(TOPIC, PAYLOAD), inFlight, 30_000);
  for (const connection of opened) await connection.close();
  return rate;
}

async function measureRedis(directory: string): Promise<number> {
  await using server = await startRedis(directory);
  // The client retries until the server listens.
  const client = await createClient({ url: `redis://127.0.0.1:${server.port}` }).on("error", () => {}).connect();
  await client.configSet("appendfsync", "always");
  return await measureRate(() => client.xAdd(TOPIC, "*", { payload: LINE }), 100, 100_000).finally(() =>
    client.destroy()
  );
}

async function comparePrograms(disk: string, honker: readonly string[]): Promise<Row[]> {
  const runHonker = (action: string) => async (round: number) =>
    Number(await execute([...honker, action, `${disk}/honker${round}`, `${EVENTS}`]));
  const publish = (topics: number, { sync = true } = {}) => async () => {
    await using bus = new SqliteBus(`${Deno.makeTempDirSync({ dir: disk })}/bus.db`, { sync });
    let count = 0;
    return await measureRate(() => bus.publish(`${TOPIC}${count++ % topics}`, PAYLOAD), 100, EVENTS);
  };
  const baseline = (topics: number) => (round: number) => measureRawInserts(`${disk}/bare${topics}-${round}`, topics);
  const [one, baselineOne, unsynced, theirs, many, baselineMany] = await runInterleaved(
    ROUNDS,
    publish(1),
    baseline(1),
    publish(1, { sync: false }),
    runHonker("publish"),
    publish(1000),
    baseline(1000),
  );

  const [path, directory] = [`${disk}/stored.db`, `${disk}/directory`];
  for (const address of [`sqlite:${path}`, directory]) await fillBus(address, EVENTS);
  const print = (address: string) => () => measurePerSecond(EVENTS, () => execute([...OLLIE, "sub", "-a", address]));
  const [replay, theirReplay, sub, directorySub] = await runInterleaved(
    ROUNDS,
    () => measurePerSecond(EVENTS, () => readStored(path, ">", { from: "start" })),
    runHonker("replay"),
    print(`sqlite:${path}`),
    print(directory),
  );
  const measureDisk = async (files: string) =>
    parseInt(await execute(["sh", "-c", `du -csB1 ${files} | tail -n 1`])) / EVENTS;
  return [
    { label: "`publish` in a program, 100 in flight", unit: "/s", value: one, baseline: ["bare loop", baselineOne] },
    { label: "the same on 1,000 topics", unit: "/s", value: many, baseline: ["bare loop", baselineMany] },
    { label: "on one topic, without sync", unit: "/s", value: unsynced, baseline: ["honker", theirs] },
    { label: "replay in a program", unit: "/s", value: replay, baseline: ["honker", theirReplay] },
    {
      label: `\`ollie sub\` replays ${formatThousands(EVENTS)} events`,
      unit: "/s",
      value: sub,
      baseline: ["a directory", directorySub],
    },
    {
      label: "disk for an event",
      unit: "bytes",
      value: await measureDisk(`${path}*`),
      baseline: ["a directory", await measureDisk(directory)],
    },
  ];
}

function compareStart(disk: string): Promise<Row> {
  const command = [...OLLIE, "pub", "-d", "red", `sqlite:${disk}/single.db`, TOPIC];
  return compareWithEmptyProgram("`ollie pub`, one event", command);
}

/** Inserts rows with indexes on topic and time, with a sync for each hundred. */
async function measureRawInserts(path: string, topics: number): Promise<number> {
  using database = new DatabaseSync(path);
  database.exec(`PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;
    CREATE TABLE events (seq INTEGER PRIMARY KEY, time INTEGER, topic TEXT, payload BLOB);
    CREATE INDEX by_topic ON events (topic); CREATE INDEX by_time ON events (time)`);
  const insert = database.prepare("INSERT INTO events VALUES (NULL, ?, ?, ?)");
  return await measurePerSecond(EVENTS, () => {
    for (let count = 0; count < EVENTS;) {
      database.exec("BEGIN");
      for (let i = 0; i < 100; i++) insert.run(Date.now(), `${TOPIC}${count++ % topics}`, PAYLOAD);
      database.exec("COMMIT");
    }
  });
}

async function compareLatency(disk: string, honker: readonly string[]): Promise<Row[]> {
  const [rounds, count, idleMs] = [5, 200, 20_000];
  await using bus = new SqliteBus(`${disk}/live.db`, { sync: false });
  await using subscriber = await startSubscriber(`sqlite:${disk}/live.db`);
  const pingHonker = async (round: number) =>
    (await execute([...honker, "ping", `${disk}/live-honker${round}`, `${count}`])).trim().split("\n").map(Number);
  const times = await collectInterleaved(rounds, () => measureDeliveries(bus, subscriber, count), pingHonker);
  const [ours, theirs] = times.map((times) => times.flat());
  await using follower = new Running([...honker, "follow", `${disk}/idle-honker`, "1"]);
  await readLine(follower);
  const [idle, theirIdle] = await Promise.all([subscriber, follower].map(async ({ pid }) => {
    const before = readCpuMs(pid);
    await sleep(idleMs);
    return (readCpuMs(pid) - before) / idleMs * 100;
  }));
  return [
    {
      label: "from `publish` to another process, without sync, median",
      unit: "ms",
      value: median(ours),
      baseline: ["honker", median(theirs)],
    },
    { label: "an idle subscriber", unit: "% of a core", value: idle, baseline: ["honker", theirIdle] },
  ];
}

/** Opens a SQLite bus, and reads some of its events. */
async function readStored(path: string, filter: string, options: RawSubscribeOptions): Promise<void> {
  await using bus = new SqliteBus(path);
  for await (const _ of bus.subscribe(filter, { until: "now", ...options }));
}

/** Compares each query among ten million events with the same among a thousand. It includes opening the file. */
export async function benchSqliteQueries(scratch: string): Promise<Row[]> {
  const stores = [
    await fillTopics(`${scratch}/large.db`, 10_000_000),
    await fillTopics(`${scratch}/small.db`, 1000),
  ];
  const queries: Record<string, (store: typeof stores[number]) => Promise<unknown>> = {
    "the latest event of each topic": ({ path }) => readStored(path, ">", { from: "latest" }),
    "the retained events": ({ path }) => readStored(path, ">", { from: "retained" }),
    "the last 10 of a filter": ({ path }) => readStored(path, "sensor.*", { from: { last: 10 } }),
    "since a time": ({ path, recent }) => readStored(path, ">", { from: { since: recent.time } }),
    "after an event": ({ path, recent }) => readStored(path, ">", { from: { after: recent.id } }),
    "all events of a rare topic": ({ path }) => readStored(path, "rare", { from: "start" }),
    "topics and counts": async ({ path }) => {
      await using bus = new SqliteBus(path);
      await bus.summary();
    },
  };
  const rows: Row[] = [];
  for (const [label, query] of Object.entries(queries)) {
    const [value, small] = await runInterleaved(21, ...stores.map((store) => () => measureMs(() => query(store))));
    rows.push({ label, unit: "ms", value, baseline: ["among 1,000", small] });
  }
  return rows;
}

/** Compares publishes with random keys among a million live keys with the same among none. */
export async function benchSqliteKeys(scratch: string): Promise<Row[]> {
  const publish = (bus: SqliteBus) => bus.publish(TOPIC, PAYLOAD, { key: crypto.randomUUID(), keyForMs: 86_400_000 });
  const full = `${scratch}/full.db`;
  {
    await using bus = new SqliteBus(full, { sync: false });
    for (let done = 0; done < 1_000_000; done += 10_000) {
      await Promise.all(Array.from({ length: 10_000 }, () => publish(bus)));
    }
  }
  const rows: Row[] = [];
  for (const [inFlight, events] of [[1, 1000], [100, 10_000]]) {
    const measure = async (path: string) => {
      await using bus = new SqliteBus(path);
      await publish(bus);
      return await measureRate(() => publish(bus), inFlight, events);
    };
    const [value, none] = await runInterleaved(
      5,
      () => measure(full),
      (round) => measure(`${scratch}/empty${inFlight}-${round}.db`),
    );
    const label = `\`publish\` among a million keys, ${inFlight} in flight`;
    rows.push({ label, unit: "/s", value, baseline: ["among none", none] });
  }
  return rows;
}

/** Fills a SQLite bus with events on 20 topics, and a rare one. `recent` is the hundredth event from the end. */
async function fillTopics(path: string, count: number) {
  await using bus = new SqliteBus(path, { sync: false });
  let recent = await bus.publish("rare", PAYLOAD, { headers: { retain: "true" } });
  for (let done = 0; done < count; done += 1000) {
    recent = (await Promise.all(Array.from({ length: 1000 }, (_, n) => bus.publish(`sensor.${n % 20}`, PAYLOAD))))[900];
  }
  return { path, recent };
}
