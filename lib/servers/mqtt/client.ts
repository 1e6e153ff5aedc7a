/**
 * A client of an MQTT server, from its first byte on. This byte shows whether the client speaks MQTT or opens a
 * WebSocket, so one port serves both.
 *
 * @module
 */
import type { Duplex } from "node:stream";
import { Client, runFor } from "../../platform/async/fair_share.ts";
import { Queue } from "../../platform/async/queue.ts";
import { type ByteStream, closeStream, type DuplexStream } from "../../platform/network/byte_stream.ts";
import { HttpError } from "../../platform/network/http_error.ts";
import { realTime } from "../../platform/time/clock.ts";
import { readSubprotocols } from "../../protocols/credentials.ts";
import { CONNECT } from "../../protocols/mqtt/codec.ts";
import type { OriginPolicy } from "../auth/origin_policy.ts";
import { type App, createApp } from "../http/app.ts";
import { checkHandshake, isWebSocketUpgrade } from "../http/transports/transport.ts";
import type { WsConnections } from "../http/transports/ws.ts";
import type { WsSocket } from "../http/transports/ws_socket.ts";
import type { FilterOwner } from "../shared/filter_quota.ts";
import { CONNECT_TIMEOUT_REASON, type ConnectionHost, MqttConnection } from "./connection.ts";

/** The server, as connections that begin with MQTT or with HTTP use it. */
export interface ProtocolHosts {
  /** The host of connections that speak MQTT. */
  readonly mqtt: ConnectionHost;
  /** The connections that speak HTTP. */
  readonly http: WsConnections;
  /** The result of {@linkcode createWebSocketApp}. */
  readonly app: App<WsSocket>;
}

/** Maximum time until the first byte of MQTT has arrived or the WebSocket is open, in milliseconds. */
const HANDSHAKE_TIMEOUT_MS = 10_000;

/** The subprotocols of WebSocket that stand for MQTT. */
const MQTT_SUBPROTOCOLS = ["mqtt", "mqttv3.1"];

/**
 * Makes the only route of an MQTT server. It accepts a WebSocket; the `upgrade` of its peer receives the socket.
 *
 * @param report receives a message when the server refuses a request
 */
export function createWebSocketApp(
  originPolicy: OriginPolicy,
  report: (message: string) => void,
  log: (message: string) => void,
): App<WsSocket> {
  const app = createApp<WsSocket>({
    originPolicy,
    onRefused: (reason) => report(`refused a request: ${reason}`),
    log,
  });
  app.all("*", ({ req, env }) => {
    if (!isWebSocketUpgrade(req.header("upgrade"))) {
      throw new HttpError(426, "this is an MQTT server; connect by MQTT, or by MQTT over WebSocket", {
        upgrade: "websocket",
      });
    }
    checkHandshake(req.raw);
    return env.upgrade(readSubprotocols(req.raw).find((name) => MQTT_SUBPROTOCOLS.includes(name)), () => {});
  });
  return app;
}

/** Wraps a stream so that it returns its consumed first byte again. */
function unreadFirstByte(stream: DuplexStream, first: number): DuplexStream {
  let isRead = false;
  return {
    remoteAddr: stream.remoteAddr,
    read(buffer) {
      if (isRead) return stream.read(buffer);
      isRead = true;
      buffer[0] = first;
      return Promise.resolve(1);
    },
    write: (bytes) => stream.write(bytes),
    closeWrite: () => stream.closeWrite(),
    close: () => stream.close(),
  };
}

/** A client of the MQTT server. */
export class MqttClient implements FilterOwner {
  readonly #stream: DuplexStream;
  readonly #host: ProtocolHosts;
  readonly #acceptedAt = realTime.now();
  /** The connection, if it has begun with HTTP. */
  #http: Duplex | undefined;
  #mqtt: MqttConnection | undefined;

  /** @param stream the connection, which this object closes */
  constructor(stream: DuplexStream, host: ProtocolHosts) {
    this.#stream = stream;
    this.#host = host;
  }

  /** Serves the client until the connection closes. Never rejects. */
  async run(): Promise<void> {
    const first = new Uint8Array(1);
    try {
      if (await this.#stream.read(first) === null) return this.close();
    } catch {
      return this.close();
    }
    const stream = unreadFirstByte(this.#stream, first[0]);
    if (first[0] >> 4 === CONNECT) return await runFor(new Client(), () => this.#serveMqtt(stream));
    const { http, app } = this.#host;
    let serving: Promise<void> | undefined;
    const connection = this.#http = http.serve(stream, (request, { address, upgrade }) =>
      app.fetch(request, {
        address,
        upgrade: (protocol) => upgrade(protocol, (socket) => serving = this.#serveMqtt(new WebSocketStream(socket))),
      }));
    await new Promise((resolve) => connection.once("close", resolve));
    await serving;
  }

  #serveMqtt(stream: ByteStream): Promise<void> {
    this.#mqtt = new MqttConnection(stream, this.#host.mqtt);
    return this.#mqtt.run();
  }

  get filters(): number {
    return this.#mqtt?.filters ?? 0;
  }

  get user(): FilterOwner["user"] {
    return this.#mqtt?.user;
  }

  /** Closes the connection at once, and logs why. */
  drop(reason: string): void {
    this.#host.mqtt.logDrop(reason);
    this.close();
  }

  /** Closes the connection at once. */
  close(): void {
    this.#mqtt?.close();
    this.#http?.destroy();
    closeStream(this.#stream);
  }

  /** Closes the connection because the server stops. A client of version 5 receives the reason first. */
  async shutDown(): Promise<void> {
    await this.#mqtt?.shutDown();
    this.close();
  }

  /**
   * Closes the connection if it has exceeded a time limit. The server calls it about once a second.
   *
   * @param now the value of `realTime.now()`
   */
  checkTimeouts(now: number): void {
    if (this.#mqtt !== undefined) this.#mqtt.checkTimeouts(now);
    else if (now - this.#acceptedAt > HANDSHAKE_TIMEOUT_MS) this.drop(CONNECT_TIMEOUT_REASON);
  }
}

/** Maximum bytes of a message to the client. A packet may need several. */
const MAX_CHUNK_BYTES = 64 * 1024;

/**
 * A WebSocket as a stream of bytes, since a packet of MQTT may begin anywhere in a message of the WebSocket. A client
 * that sends too fast has to wait.
 *
 * @see https://docs.oasis-open.org/mqtt/mqtt/v5.0/os/mqtt-v5.0-os.html#_Toc3901285
 */
class WebSocketStream implements ByteStream {
  readonly #socket: WsSocket;
  /** The messages that have yet to be read. */
  readonly #messages = new Queue<Uint8Array>();
  #remainder: Uint8Array = new Uint8Array();
  /** The reserved memory of the long messages that have yet to be read. The reader may be blocked for a minute. */
  readonly #reservations: Disposable[] = [];
  #wakeReader: (() => void) | undefined;
  #drained: PromiseWithResolvers<void> | undefined;
  #hasEnded = false;

  constructor(socket: WsSocket) {
    this.#socket = socket;
    socket.addEventListener("message", ({ data }) => {
      if (!(data instanceof Uint8Array)) {
        const reason = "MQTT over WebSocket needs binary messages";
        socket.stream.emit("drop", reason);
        return socket.close(1002, reason);
      }
      this.#messages.push(data);
      if (data.length > MAX_CHUNK_BYTES) this.#reservations.push(socket.reserveMessage(data));
      if (this.#drained === undefined) socket.hold((this.#drained = Promise.withResolvers()).promise);
      this.#wakeReader?.();
    });
    socket.addEventListener("close", () => {
      this.#hasEnded = true;
      this.#releaseMemory();
      this.#wakeReader?.();
    });
    socket.stream.on("data", () => socket.incompleteBytes > 0 && this.#wakeReader?.());
  }

  /** Returns 0 when a part of a message has arrived, since that counts for the keep alive. */
  async read(buffer: Uint8Array): Promise<number | null> {
    if (this.#remainder.length === 0) {
      if (this.#messages.size === 0 && !this.#hasEnded) await this.#waitForMessage();
      const next = this.#messages.shift();
      if (next === undefined) return this.#hasEnded ? null : 0;
      this.#remainder = next;
    }
    const chunk = this.#remainder.subarray(0, buffer.length);
    buffer.set(chunk);
    // An empty subarray of the message would keep all of it in memory.
    this.#remainder = chunk.length < this.#remainder.length ? this.#remainder.subarray(chunk.length) : new Uint8Array();
    if (this.#remainder.length === 0 && this.#messages.size === 0) this.#releaseMemory();
    return chunk.length;
  }

  #releaseMemory(): void {
    while (this.#reservations.length > 0) this.#reservations.pop()?.[Symbol.dispose]();
  }

  #waitForMessage(): Promise<void> {
    this.#drained?.resolve();
    this.#drained = undefined;
    return new Promise((resolve) => this.#wakeReader = resolve);
  }

  /**
   * Writes some bytes as one message. The server closes the connection if a call takes a minute. So each call writes
   * only as much as a slow network can take in that time.
   */
  write(bytes: Uint8Array): Promise<number> {
    const chunk = bytes.subarray(0, MAX_CHUNK_BYTES);
    return new Promise((resolve, reject) => {
      this.#socket.socket.send(chunk, (error) => error ? reject(error) : resolve(chunk.length));
    });
  }

  close(): void {
    this.#socket.socket.terminate();
  }
}
