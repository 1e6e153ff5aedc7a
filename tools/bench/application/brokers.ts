/** Ollie, Redis and JetStream for the workload of an application. Each syncs before it acknowledges, on any core. */
import { AckPolicy, jetstream } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { createClient } from "@redis/client";
import { HubBus } from "../../../lib/backends/hub/hub_bus.ts";
import type { Jobs } from "../../../lib/core/work/work.ts";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { OLLIE } from "../../../tests/support/ollie.ts";
import { createToken } from "../durable.ts";
import { NatsServer } from "../nats_server.ts";
import { startRedis } from "../redis.ts";
import { Server } from "../server.ts";
import { type Broker, JOBS_AT_A_TIME, KEPT_EVENTS, type Message, SHARDS, WORKER_SHARD } from "./workload.ts";

const GROUP = "workers";

/** Options of a hub and its clients. */
export interface HubOptions {
  /** The store. @default {"sqlite"} */
  readonly store?: "sqlite" | "directory";
  /** The rule of `--retention`. @default {"keep=50000"} */
  readonly retention?: string;
  /** The class of all clients. @default {"Spoke"} */
  readonly client?: "Spoke" | "HubBus";
}

/** Starts a hub with its files in a directory. */
export async function startHubBroker(directory: string, options: HubOptions = {}): Promise<Broker> {
  const { store = "sqlite", retention = `keep=${KEPT_EVENTS}`, client = "Spoke" } = options;
  const { tokens, token } = await createToken(directory);
  const flags = ["--listen", "127.0.0.1:0", "--tokens", tokens, "--retention", retention];
  const address = store === "sqlite" ? `sqlite:${directory}/bus.db` : `${directory}/bus`;
  const server = await Server.start(
    [...OLLIE, "hub", ...flags, address],
    "stderr",
    {},
    "any core",
  );
  return (client === "Spoke" ? connectSpokes : connectHubBuses)(server, token);
}

/** Returns a hub as a broker whose clients are `Spoke`s. The broker owns the server. */
export function connectSpokes(server: Server, token: string): Broker {
  const stack = new AsyncDisposableStack();
  const { pid, port } = stack.use(server);
  const open = () => stack.use(new Spoke(`ws://127.0.0.1:${port}/`, { token }));
  return {
    pid,
    async connectPublisher() {
      const spoke = open();
      await spoke.ready;
      return (shard, topic, message) => spoke.publish(`app.${shard}.${topic}`, message);
    },
    async connectSubscriber(shard, onMessage) {
      const spoke = open();
      spoke.addEventListener<Message>(`app.${shard}.*`, ({ detail }) => onMessage(detail));
      await spoke.ready;
    },
    connectWorker: (onAcknowledged) =>
      open().work(GROUP, `app.${WORKER_SHARD}.*`, async (job) => {
        await job.ack();
        // The workload publishes only messages.
        onAcknowledged(job.detail as Message);
      }, { concurrency: JOBS_AT_A_TIME, onError: reportError }).ready,
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

/** Returns a hub as a broker whose clients are `HubBus`es. The broker owns the server. */
export function connectHubBuses(server: Server, token: string): Broker {
  const stack = new AsyncDisposableStack();
  const { pid, port } = stack.use(server);
  const open = () => stack.use(new HubBus(`ws://127.0.0.1:${port}/`, { token }));
  return {
    pid,
    async connectPublisher() {
      const bus = open();
      await bus.ping();
      return (shard, topic, message) => bus.publish(`app.${shard}.${topic}`, JSON.stringify(message));
    },
    async connectSubscriber(shard, onMessage) {
      const events = open().subscribe(`app.${shard}.*`);
      await events.ready;
      const readEvents = async () => {
        for await (const event of events) onMessage(JSON.parse(event.text()));
      };
      readEvents();
    },
    connectWorker: (onAcknowledged) => handleJobs(open().work(GROUP, `app.${WORKER_SHARD}.*`), onAcknowledged),
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

/** Acknowledges jobs in the background. Resolves once the worker has joined its group. */
async function handleJobs(jobs: Jobs, onAcknowledged: (message: Message) => void): Promise<void> {
  await jobs.ready;
  const acknowledgeJobs = async () => {
    for await (const job of jobs) {
      await job.ack();
      onAcknowledged(JSON.parse(job.text()));
    }
  };
  for (let i = 0; i < JOBS_AT_A_TIME; i++) acknowledgeJobs();
}

/** The reply of Redis to a blocking read of one stream, for which its client has no type. */
type StreamReply = [{ messages: { id: string; message: { json: string } }[] }];

/** Starts Redis, with a stream for each shard. */
export async function startRedisBroker(directory: string): Promise<Broker> {
  const stack = new AsyncDisposableStack();
  const { pid, port } = stack.use(await startRedis(directory, "any core"));
  const open = async () => {
    // The client retries until the server listens.
    const client = await createClient({ url: `redis://127.0.0.1:${port}` }).on("error", () => {}).connect();
    return stack.adopt(client, () => client.destroy());
  };
  const repeat = async (read: () => Promise<void>) => {
    try {
      for (;;) await read();
    } catch (error) {
      if (!stack.disposed) throw error;
    }
  };
  await (await open()).configSet("appendfsync", "always");
  return {
    pid,
    async connectPublisher() {
      const client = await open();
      const TRIM = { strategy: "MAXLEN", strategyModifier: "~", threshold: KEPT_EVENTS / SHARDS } as const;
      return (shard, topic, message) =>
        client.xAdd(`app.${shard}`, "*", { topic: `${topic}`, json: JSON.stringify(message) }, { TRIM });
    },
    async connectSubscriber(shard, onMessage) {
      const client = await open();
      const position = { key: `app.${shard}`, id: "0" };
      repeat(async () => {
        const [{ messages }] = await client.xRead(position, { BLOCK: 0 }) as unknown as StreamReply;
        for (const { message } of messages) onMessage(JSON.parse(message.json));
        position.id = messages[messages.length - 1].id;
      });
    },
    async connectWorker(onAcknowledged) {
      const client = await open();
      const key = `app.${WORKER_SHARD}`;
      await client.xGroupCreate(key, GROUP, "0", { MKSTREAM: true });
      repeat(async () => {
        const reply = await client.xReadGroup(GROUP, "worker", { key, id: ">" }, { BLOCK: 0, COUNT: JOBS_AT_A_TIME });
        const [{ messages }] = reply as unknown as StreamReply;
        await client.xAck(key, GROUP, messages.map(({ id }) => id));
        for (const { message } of messages) onAcknowledged(JSON.parse(message.json));
      });
    },
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

/** Starts NATS, with one stream, and an ordered consumer for each subscriber. */
export async function startJetStreamBroker(directory: string): Promise<Broker> {
  const stack = new AsyncDisposableStack();
  Deno.writeTextFileSync(`${directory}/nats.conf`, "jetstream { sync_interval: always }\n");
  const { pid, address } = stack.use(await NatsServer.start(directory, ["-c", `${directory}/nats.conf`], "any core"));
  const open = async () => {
    const connection = stack.adopt(await connect({ servers: address }), (opened) => opened.close());
    // Under more load than the server can take, a publish waits for longer than the default of 5 s.
    return jetstream(connection, { timeout: 60_000 });
  };
  const manager = await (await open()).jetstreamManager();
  await manager.streams.add({ name: "app", subjects: ["app.>"], max_msgs: KEPT_EVENTS });
  return {
    pid,
    async connectPublisher() {
      const client = await open();
      return (shard, topic, message) => client.publish(`app.${shard}.${topic}`, JSON.stringify(message));
    },
    async connectSubscriber(shard, onMessage) {
      const consumer = await (await open()).consumers.get("app", { filter_subjects: `app.${shard}.*` });
      await consumer.consume({ callback: (message) => onMessage(message.json()) });
    },
    async connectWorker(onAcknowledged) {
      await manager.consumers.add("app", {
        durable_name: GROUP,
        filter_subject: `app.${WORKER_SHARD}.*`,
        ack_policy: AckPolicy.Explicit,
        max_ack_pending: JOBS_AT_A_TIME,
      });
      const consumer = await (await open()).consumers.get("app", GROUP);
      await consumer.consume({ callback: (job) => void job.ackAck().then(() => onAcknowledged(job.json())) });
    },
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}
