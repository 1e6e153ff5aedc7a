/**
 * Redis as a backend. Compares a bus with the client library alone, which writes and reads the same entries. Also
 * compares a hub on Redis with the same hub on `mem:`, and two hubs on one Redis server with two Socket.IO servers on
 * one.
 */
import { createClient } from "@redis/client";
import { RedisBus } from "../../lib/backends/redis/mod.ts";
import { freePort } from "../../tests/support/ports.ts";
import {
  againstLibrary,
  AT_ONCE,
  EVENTS,
  FAN_OUT,
  HUB_LOAD,
  hubOn,
  publishAll,
  receiveAll,
  ROUNDS,
  startHub,
} from "./backend.ts";
import { median, type Row, temporaryDirectory, thousands, timed } from "./measure.ts";
import { installPeers, PEERS } from "./peers.ts";
import { has, LOAD_CORE, on, Server } from "./server.ts";
import { buildWsload, wsload } from "./wsload.ts";

/** The packages that two hubs on Redis are compared with. */
export const SOCKET_IO = ["socket.io@4.8.4", "@socket.io/redis-streams-adapter@0.3.1", "@redis/client@6.4.0"];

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
export async function redis(): Promise<Row[]> {
  if (!has("redis-server")) {
    console.error("skipped Redis: it needs redis-server");
    return [];
  }
  using directory = temporaryDirectory();
  await using server = await startRedis(directory.path);
  const url = `redis://127.0.0.1:${server.port}`;
  return [
    ...await buses(url),
    ...await hubOn("Redis", [`${url}/hub`], directory.path),
    ...await againstSocketIo(url, directory.path),
  ];
}

/** Starts a server that logs its changes to a directory. It runs until the end of the block. */
export async function startRedis(directory: string): Promise<AsyncDisposable & { readonly port: number }> {
  const port = await freePort();
  const options = ["--port", `${port}`, "--bind", "127.0.0.1", "--dir", directory, "--save", "", "--appendonly", "yes"];
  const [program, ...args] = on(LOAD_CORE, ["redis-server", ...options]);
  const server = new Deno.Command(program, { args, stdout: "null" }).spawn();
  return {
    port,
    async [Symbol.asyncDispose]() {
      server.kill("SIGKILL");
      await server.status;
    },
  };
}

async function buses(url: string): Promise<Row[]> {
  const clients = [createClient({ url }), createClient({ url })] as const;
  const [one, other] = clients;
  // The library retries until the server has started.
  for (const client of clients) await client.on("error", () => {}).connect();
  await using publisher = new RedisBus(`${url}/bus`);
  await using subscriber = new RedisBus(`${url}/bus`);

  const publishByLibrary = async () => {
    for (let sent = 0; sent < EVENTS; sent += AT_ONCE) {
      await Promise.all(
        Array.from({ length: AT_ONCE }, () => one.xAdd("bare", "*", { topic: "color.red", payload: TEXT })),
      );
    }
  };
  const receiveByLibrary = async (after: string) => {
    for (let [count, id] = [0, after]; count < EVENTS;) {
      const streams = await other.xRead({ key: "bare", id }, { COUNT: 1000, BLOCK: 0 });
      const [{ messages }] = streams as unknown as [{ messages: { id: string }[] }];
      count += messages.length;
      id = messages[messages.length - 1].id;
    }
  };
  const rows = await againstLibrary([
    [
      "Redis: events of 100 bytes from one program to another",
      async () => {
        await using events = subscriber.subscribe("color.*");
        await events.ready;
        return await timed(() => Promise.all([publishAll(publisher), receiveAll(events)]));
      },
      async () => {
        await one.del("bare");
        return await timed(() => Promise.all([publishByLibrary(), receiveByLibrary("0-0")]));
      },
    ],
    [
      "Redis: the same into a stream, each acknowledged, 1,000 at a time",
      () => timed(() => publishAll(publisher)),
      () => timed(publishByLibrary),
    ],
    [
      "Redis: replay of a stream",
      async () => {
        await using events = subscriber.subscribe("color.*", { from: "start" });
        return await timed(() => receiveAll(events));
      },
      () => timed(() => receiveByLibrary("0-0")),
    ],
  ]);
  for (const client of clients) client.destroy();
  return rows;
}

/**
 * Compares hubs with Socket.IO servers. A client of one server publishes events, and clients of another one receive
 * them.
 */
async function againstSocketIo(url: string, directory: string): Promise<Row[]> {
  const load = await buildWsload(directory);
  const peers = await installPeers(...SOCKET_IO);
  if (load === undefined || peers === undefined) {
    console.error("skipped the comparison with Socket.IO: it needs a C compiler, node and npm");
    return [];
  }
  const startPeer = () => Server.start(["node", `${PEERS}/socket_io.js`, peers, url], "stdout");
  await using hub = await startHub(`${url}/joined`);
  await using otherHub = await startHub(`${url}/joined`);
  await using peer = await startPeer();
  await using otherPeer = await startPeer();
  const contenders = [[hub, otherHub, HUB_LOAD], [peer, otherPeer, SOCKET_IO_LOAD]] as const;
  const rates: [number[], number[]] = [[], []];
  for (let round = 0; round < ROUNDS; round++) {
    for (const [which, [server, { port }, messages]] of contenders.entries()) {
      rates[which].push((await wsload(load, server.port, { ...messages, ...FAN_OUT, publisher: port })).rate);
    }
  }
  const [ours, theirs] = rates.map(median);
  return [{
    what: "two hubs on Redis: events of 100 bytes from one hub to 1,000 subscribers of the other, 50 at a time",
    target: "at least 1 × Socket.IO with its Redis streams adapter",
    measured: `${(ours / theirs).toFixed(2)} × (${thousands(ours)}/s to ${thousands(theirs)}/s)`,
  }];
}
