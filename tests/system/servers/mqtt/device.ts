/**
 * An MQTT device that follows the rules for a session, and reconnects by itself. MQTT.js drops its unsent messages if a
 * connection breaks while it repeats the others.
 */
import { connect, type Socket } from "node:net";
import * as mqtt from "mqtt-packet";

/** Number of packet identifiers. There are few, so that each is soon used again. */
const ID_COUNT = 10;

/** A device of MQTT 3.1.1 with a persistent session. */
export class Device implements Disposable {
  /** The payloads that it has passed to its application. */
  readonly received: string[] = [];
  readonly #port: number;
  readonly #clientId: string;
  readonly #unsent: Pick<mqtt.IPublishPacket, "topic" | "payload" | "qos">[] = [];
  /** The packets to repeat after a reconnection, by identifier. */
  readonly #inFlight = new Map<number, mqtt.IPublishPacket | mqtt.IPubrelPacket>();
  readonly #awaitingPubrel = new Set<number>();
  #socket: Socket | undefined;
  #isConnected = false;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(port: number, clientId: string) {
    this.#port = port;
    this.#clientId = clientId;
    this.#connect();
  }

  /** Whether the server has acknowledged all its messages. */
  get isSettled(): boolean {
    return this.#unsent.length + this.#inFlight.size === 0;
  }

  publish(topic: string, payload: string, qos: 1 | 2): void {
    this.#unsent.push({ topic, payload, qos });
    this.#sendNext();
  }

  /** Breaks the connection, and returns after some time. */
  sleep(milliseconds: number): void {
    this[Symbol.dispose]();
    this.#timer = setTimeout(() => this.#connect(), milliseconds);
  }

  #connect(): void {
    const parser = mqtt.parser().on("packet", (packet) => this.#handle(packet));
    this.#socket = connect({ host: "127.0.0.1", port: this.#port, noDelay: true });
    this.#socket.on("data", (bytes) => parser.parse(bytes)).on("close", () => this.sleep(20)).on("error", () => {});
    this.#send({ cmd: "connect", clientId: this.#clientId, clean: false });
  }

  #send(packet: mqtt.Packet): void {
    this.#socket?.write(mqtt.generate(packet));
  }

  #sendNext(): void {
    for (let messageId = 1; this.#isConnected && messageId <= ID_COUNT; messageId++) {
      const message = this.#inFlight.has(messageId) ? undefined : this.#unsent.shift();
      if (message === undefined) continue;
      const packet = { cmd: "publish", messageId, retain: false, ...message } as const;
      this.#inFlight.set(messageId, { ...packet, dup: true });
      this.#send({ ...packet, dup: false });
    }
  }

  #handle(packet: mqtt.Packet): void {
    const { cmd, messageId = 0 } = packet;
    if (cmd === "connack") {
      this.#isConnected = true;
      for (const packet of this.#inFlight.values()) this.#send(packet);
    } else if (packet.cmd === "publish") {
      if (packet.qos < 2 || !this.#awaitingPubrel.has(messageId)) this.received.push(`${packet.payload}`);
      if (packet.qos === 2) this.#awaitingPubrel.add(messageId);
      this.#send({ cmd: packet.qos === 2 ? "pubrec" : "puback", messageId });
    } else if (cmd === "pubrel") {
      this.#awaitingPubrel.delete(messageId);
      this.#send({ cmd: "pubcomp", messageId });
    } else if (cmd === "pubrec") {
      this.#inFlight.set(messageId, { cmd: "pubrel", messageId });
      this.#send({ cmd: "pubrel", messageId });
    } else this.#inFlight.delete(messageId);
    this.#sendNext();
  }

  [Symbol.dispose](): void {
    clearTimeout(this.#timer);
    this.#socket?.removeAllListeners("close").removeAllListeners("data").destroy();
    this.#isConnected = false;
  }
}
