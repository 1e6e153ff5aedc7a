/**
 * The loads that a token for one chat room can put on a hub, within its default limits. As a program,
 * `loads.ts LOAD PORT MQTT_PORT NAME...` runs one load for each name, until it is killed. It prints a line once all
 * connections are open. A name is also its token.
 */
import { Buffer } from "node:buffer";
import { generate } from "mqtt-packet";
import { getCeiling } from "../../../lib/platform/runtime/memory_ceilings.ts";
import { MAX_PIPELINED_REQUESTS } from "../../../lib/servers/http/transports/node_messages.ts";
import { writeAll } from "../../../tests/servers/hub/bytes_reader.ts";
import { encodeFrame, envelopeFrame, OPCODE, RawWebSocket } from "../../../tests/servers/hub/raw_websocket.ts";
import { sleep } from "../interrupt.ts";

const FAR_FUTURE = "2999-01-01T00:00:00Z";

/** Number of subscriptions with `until` that fit in the hub's ceiling of open requests. */
const MAX_UNTIL_SUBSCRIPTIONS = 2000;

/** The loads by their labels. */
export const LOADS: Readonly<Record<string, (user: HostileUser) => Promise<unknown>>> = {
  async "subscriptions with `until`"(user) {
    const request = (ref: number) => ({ type: "__subscribe", payload: { topic: user.room, until: FAR_FUTURE }, ref });
    const length = user.divideCeiling(MAX_UNTIL_SUBSCRIPTIONS);
    await user.openAll((socket) => socket.say(...Array.from({ length }, (_, ref) => request(ref))));
    await user.publish(900, 10);
  },
  "WebSocket pings": (user) => user.flood(encodeFrame({ opcode: OPCODE.ping })),
  "`__ping`s": (user) => user.flood(encode({ type: "__ping", payload: 1 })),
  "large JSON"(user) {
    // With more, the hub would drop connections for their memory before it has parsed anything.
    user.connectionCount = 4;
    return user.flood(encode({ type: "__ping", payload: 1, junk: Array(300_000).fill({}) }));
  },
  "forbidden events": (user) => user.flood(encode({ type: "forbidden", payload: 1 })),
  "events beyond the rate": (user) => user.flood(encode({ type: user.room, payload: 1 })),
  "pages of history": (user) => user.flood(encode({ type: "__history", payload: { topic: user.room, limit: 1000 } })),
  replays(user) {
    const payload = { topic: user.room, replay: "all", until: "now" };
    return user.flood(encode({ type: "__subscribe", payload, ref: 1 }));
  },
  "new filters"(user) {
    const topic = Array.from(
      { length: Math.min(450, user.divideCeiling(getCeiling("filters"))) },
      (_, index) => `${user.room}.${index}.*`,
    );
    return user.flood(...["__subscribe", "__unsubscribe"].map((type) => encode({ type, payload: { topic } })));
  },
  presence: (user) =>
    user.flood(...["__enter", "__exit"].map((type) => encode({ type, payload: { topic: user.room } }))),
  async "live subscribers"(user) {
    await user.openAll((socket) => socket.say({ type: "__subscribe", payload: { topic: `${user.room}.*` } }));
    // The hub cannot deliver events together if their topics differ.
    await user.publish(900, 10, [`${user.room}.a`, `${user.room}.b`]);
  },
  async "slow subscribers"(user) {
    await user.openAll((socket) => socket.say({ type: "__subscribe", payload: { topic: user.room } }), 100);
    await user.publish(30, 30_000);
  },
  async workers(user) {
    const payload = { group: user.name, topic: user.room, jobs: 1000 };
    await user.openAll((socket) => socket.say({ type: "__work", payload }));
    await user.publish(900, 10);
  },
  async "event streams"(user) {
    await user.repeatRequest(`/sub/${user.room}`);
    await user.publish(900, 10);
  },
  "HTTP requests": (user) => user.repeatRequest(`/history/${user.room}`),
  async "new connections"(user) {
    user.connected.resolve();
    await user.repeat(async () => {
      for (;;) await user.connect().then((socket) => socket[Symbol.dispose](), () => {});
    });
  },
  async "MQTT subscriptions"(user) {
    const topic = user.room.replaceAll(".", "/");
    const subscriptions = Array.from({ length: user.divideCeiling(getCeiling("mqttFilters")) }, (_, index) => (
      { topic: index === 0 ? topic : `$share/${user.name}-${index}/${topic}`, qos: 0 as const }
    ));
    await user.sendOnAll(user.mqttPort, [
      generate({ cmd: "connect", clientId: "", username: "-", password: Buffer.from(user.name) }),
      generate({ cmd: "subscribe", messageId: 1, subscriptions }),
    ]);
    await user.publish(900, 10);
  },
};

/** The clients of one name. They go on as far as the hub lets them, and ignore its refusals. */
class HostileUser {
  readonly name: string;
  readonly room: string;
  readonly mqttPort: number;
  readonly connected = Promise.withResolvers<void>();
  /** A name may have 100 connections. One is left for its publisher. */
  connectionCount = 99;
  readonly #port: number;
  readonly #nameCount: number;

  constructor(name: string, port: number, mqttPort: number, nameCount: number) {
    this.name = name;
    this.room = `chat.${name}`;
    this.#port = port;
    this.mqttPort = mqttPort;
    this.#nameCount = nameCount;
  }

  /** Returns a connection's share of a ceiling. Beyond it, the hub would refuse or disconnect the load. */
  divideCeiling(total: number): number {
    return Math.floor(total / this.#nameCount / this.connectionCount);
  }

  connect(): Promise<RawWebSocket> {
    return RawWebSocket.connect(this.#port, { headers: { Authorization: `Bearer ${this.name}` } });
  }

  /** Runs a task for each connection. */
  repeat<Result>(task: () => Promise<Result>): Promise<Result[]> {
    return Promise.all(Array.from({ length: this.connectionCount }, task));
  }

  /** Opens all connections, and then uses each. They pause for `readPauseMs` after each read. */
  async openAll(use: (socket: RawWebSocket) => Promise<void>, readPauseMs = 0): Promise<void> {
    const sockets = await this.repeat(() => this.connect());
    this.connected.resolve();
    for (const { connection } of sockets) discardInput(connection, readPauseMs);
    await Promise.allSettled(sockets.map(use));
  }

  /** Repeats frames on all connections, as fast as the hub reads them. */
  flood(...frames: readonly Uint8Array[]): Promise<void> {
    const once = Buffer.concat(frames);
    const bytes = Buffer.concat(Array(Math.ceil(65_536 / once.length)).fill(once));
    return this.openAll(async ({ connection }) => {
      for (;;) await writeAll(connection, bytes);
    });
  }

  /** Publishes events in the room, at a steady rate. */
  async publish(perSecond: number, bytes: number, topics = [this.room]): Promise<void> {
    const { connection } = await this.connect();
    discardInput(connection);
    const frames = Buffer.concat(topics.map((type) => encode({ type, payload: "x".repeat(bytes) })));
    for (let sent = 0, startedAt = performance.now();; await sleep(10)) {
      const due = Math.floor((performance.now() - startedAt) / 1000 * perSecond / topics.length);
      await writeAll(connection, Buffer.concat(Array(due - sent).fill(frames)));
      sent = due;
    }
  }

  /** Opens all connections, and pipelines as many requests on each as the hub accepts. */
  async repeatRequest(path: string): Promise<void> {
    const request = `GET ${path} HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer ${this.name}\r\n\r\n`;
    await this.sendOnAll(this.#port, Array(MAX_PIPELINED_REQUESTS).fill(Buffer.from(request)));
  }

  /** Opens all connections without a handshake, and sends the same bytes on each. */
  async sendOnAll(port: number, parts: readonly Uint8Array[]): Promise<void> {
    const connections = await this.repeat(() => Deno.connect({ port }));
    this.connected.resolve();
    for (const connection of connections) discardInput(connection);
    await Promise.all(connections.map((connection) => writeAll(connection, Buffer.concat(parts))));
  }
}

function encode(envelope: unknown): Uint8Array {
  return encodeFrame(envelopeFrame(envelope));
}

const discarded = new Uint8Array(65_536);

async function discardInput(connection: Deno.Conn, pauseMs = 0): Promise<void> {
  while (await connection.read(discarded).catch(() => null) !== null) if (pauseMs > 0) await sleep(pauseMs);
}

if (import.meta.main) {
  const [load, port, mqttPort, ...names] = Deno.args;
  const users = names.map((name) => new HostileUser(name, Number(port), Number(mqttPort), names.length));
  Promise.all(users.map(({ connected }) => connected.promise)).then(() => console.log("connected"));
  await Promise.all(users.map(LOADS[load]));
}
