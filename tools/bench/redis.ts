/**
 * Redis as a backend. Compares a bus with the client library alone, which writes and reads the same entries. Also
 * compares a hub on Redis with the same hub on `mem:`, and two hubs on one Redis server with two Socket.IO servers on
 * one.
 */
import { createClient } from "@redis/client";
import { RedisBus } from "../../lib/backends/redis/redis_bus.ts";
import { freePort } from "../../tests/support/ports.ts";
import {
  BATCH_SIZE,
  compareWithLibrary,
  compareWithMemory,
  EVENTS,
  FAN_OUT,
  publishAll,
  receiveAll,
  startHub,
} from "./backend.ts";
import { measureMs, type Row, runInterleaved } from "./measure.ts";
import { installNpmPackages, PEERS_DIRECTORY, requirePrograms } from "./peers.ts";
import { type Cores, LOAD_CORE, pinToCore, Server } from "./server.ts";
import { buildWsload, HUB_LOAD, type LoadOptions, type Wsload } from "./wsload.ts";

/** The messages of the load to a Socket.IO server, which greets each subscriber with two frames. */
const SOCKET_IO_LOAD = {
  path: "/socket.io/?EIO=4&transport=websocket",
  join: "40",
  subscribe: "40",
  greetings: 2,
  publish: '42["publish","%s"]',
};

/** The payload as text, since the library sends strings. */
const TEXT = "x".repeat(100);

/** Runs all benchmarks of Redis. */
export async function benchRedis(scratch: string): Promise<Row[]> {
  const wsload = await buildWsload(scratch);
  await using server = await startRedis(scratch);
  const url = `redis://127.0.0.1:${server.port}`;
  return [
    ...await compareClients(url),
    await compareWithMemory(wsload, `${url}/hub`),
    await compareWithSocketIo(wsload, url),
  ];
}

/** Starts a server that logs its changes to a directory. It runs until the end of the block. */
export async function startRedis(
  directory: string,
  cores?: Cores,
): Promise<AsyncDisposable & Pick<Server, "port" | "pid">> {
  requirePrograms("redis-server");
  const port = await freePort();
  const options = ["--port", `${port}`, "--bind", "127.0.0.1", "--dir", directory, "--save", "", "--appendonly", "yes"];
  const [program, ...args] = pinToCore(LOAD_CORE, ["redis-server", ...options], cores);
  const server = new Deno.Command(program, { args, stdout: "null" }).spawn();
  return {
    port,
    pid: server.pid,
    async [Symbol.asyncDispose]() {
      server.kill("SIGKILL");
      await server.status;
    },
  };
}

async function compareClients(url: string): Promise<Row[]> {
  const clients = [createClient({ url }), createClient({ url })] as const;
  const [sender, receiver] = clients;
  // The library retries until the server has started.
  for (const client of clients) await client.on("error", () => {}).connect();
  await using publisher = new RedisBus(`${url}/bus`);
  await using subscriber = new RedisBus(`${url}/bus`);

  const publishByLibrary = async () => {
    for (let sent = 0; sent < EVENTS; sent += BATCH_SIZE) {
      await Promise.all(
        Array.from({ length: BATCH_SIZE }, () => sender.xAdd("bare", "*", { topic: "color.red", payload: TEXT })),
      );
    }
  };
  const receiveByLibrary = async (after: string) => {
    for (let [count, id] = [0, after]; count < EVENTS;) {
      const streams = await receiver.xRead({ key: "bare", id }, { COUNT: 1000, BLOCK: 0 });
      const [{ messages }] = streams as unknown as [{ messages: { id: string }[] }];
      count += messages.length;
      id = messages[messages.length - 1].id;
    }
  };
  const rows = await compareWithLibrary([
    [
      "events from publisher to subscriber",
      async () => {
        await using events = subscriber.subscribe("color.*");
        await events.ready;
        return await measureMs(() => Promise.all([publishAll(publisher), receiveAll(events)]));
      },
      async () => {
        await sender.del("bare");
        return await measureMs(() => Promise.all([publishByLibrary(), receiveByLibrary("0-0")]));
      },
    ],
    [
      "events into a stream, each acknowledged",
      () => measureMs(() => publishAll(publisher)),
      () => measureMs(publishByLibrary),
    ],
    [
      "replay of a stream",
      async () => {
        await using events = subscriber.subscribe("color.*", { from: "start" });
        return await measureMs(() => receiveAll(events));
      },
      () => measureMs(() => receiveByLibrary("0-0")),
    ],
  ]);
  for (const client of clients) client.destroy();
  return rows;
}

/**
 * Compares hubs with Socket.IO servers. A client of one server publishes events, and clients of another one receive
 * them.
 */
async function compareWithSocketIo(wsload: Wsload, url: string): Promise<Row> {
  const packages = await installNpmPackages();
  const startPeer = () => Server.start(["node", `${PEERS_DIRECTORY}/socket_io.js`, packages, url], "stdout");
  await using hub = await startHub(`${url}/joined`);
  await using otherHub = await startHub(`${url}/joined`);
  await using peer = await startPeer();
  await using otherPeer = await startPeer();
  const rate = (from: Server, to: Server, options: LoadOptions) => async () =>
    (await wsload(to.port, { ...options, ...FAN_OUT, publisher: from.port })).rate;
  const [value, theirs] = await runInterleaved(5, rate(otherHub, hub, HUB_LOAD), rate(otherPeer, peer, SOCKET_IO_LOAD));
  return { label: "the same, published at another hub", unit: "/s", value, baseline: ["Socket.IO", theirs] };
}
