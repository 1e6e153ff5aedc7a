/** An MQTT client that sends only the packets of a test, and returns each packet of the server. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import * as mqtt from "mqtt-packet";
import { within } from "../../support/deadline.ts";
import { open } from "./raw_client.ts";

type Packet<Command> = Extract<mqtt.Packet, { cmd: Command }>;

/** The fields of a CONNECT that a test can set. */
export type Connect = Partial<mqtt.IConnectPacket> & { readonly bridgeMode?: boolean };

/** The fields of a CONNECT whose session outlasts the connection. */
export const DURABLE = { clientId: "durable", clean: false, properties: { sessionExpiryInterval: 3600 } } as const;

/** A connection. Disposing breaks it without a DISCONNECT. */
export class PacketClient implements Disposable {
  readonly #connection: Deno.Conn;
  readonly #options: { readonly protocolVersion: number };
  readonly #parser: mqtt.Parser;
  readonly #received: mqtt.Packet[] = [];
  /** The identifier of its last PUBLISH or SUBSCRIBE. */
  lastId = 0;
  /** Whether the server has resumed a session. */
  isSessionPresent = false;
  /** The prefix of its reply topics, if it has asked for that. */
  responseInformation: string | undefined;
  /** The Reason String of its CONNACK. */
  connackReason: string | undefined;

  private constructor(connection: Deno.Conn, protocolVersion: number) {
    this.#connection = connection;
    this.#options = { protocolVersion };
    this.#parser = mqtt.parser(this.#options).on("packet", (packet) => this.#received.push(packet));
  }

  /** Connects to a server, by default with version 5 and a clean start. */
  static async connect(url: string, fields: Connect = {}): Promise<PacketClient> {
    const connect = { cmd: "connect", clientId: "", clean: true, protocolVersion: 5, ...fields } as const;
    const client = new PacketClient(await open(url, mqtt.generate(connect)), connect.protocolVersion);
    using onFailure = new DisposableStack();
    onFailure.use(client);
    const { reasonCode, returnCode, sessionPresent, properties } = await client.next("connack");
    assert.equal(reasonCode ?? returnCode, 0);
    onFailure.move();
    client.isSessionPresent = sessionPresent;
    client.responseInformation = properties?.responseInformation;
    client.connackReason = properties?.reasonString;
    return client;
  }

  /** Sends small packets in one write. */
  async send(...packets: mqtt.Packet[]): Promise<void> {
    await this.#connection.write(Buffer.concat(packets.map((packet) => mqtt.generate(packet, this.#options))));
  }

  /** Returns the first unread packet of a type. */
  async next<Command extends mqtt.PacketCmd>(cmd: Command): Promise<Packet<Command>> {
    const isWanted = (packet: mqtt.Packet): packet is Packet<Command> => packet.cmd === cmd;
    for (;;) {
      const packet = this.#received.find(isWanted);
      if (packet !== undefined) {
        this.#received.splice(this.#received.indexOf(packet), 1);
        return packet;
      }
      assert(await this.#read(), `the server has closed the connection before a ${cmd}`);
    }
  }

  /** Returns the first unread packet; `undefined` if the server has closed the connection. */
  async nextOfAnyType(): Promise<mqtt.Packet | undefined> {
    while (this.#received.length === 0 && await this.#read());
    return this.#received.shift();
  }

  /** Returns the payloads of the next few messages. */
  async texts(count: number): Promise<string[]> {
    const texts = [];
    while (texts.length < count) texts.push(`${(await this.next("publish")).payload}`);
    return texts;
  }

  /** Returns the payloads of the next few messages, which have quality 1, and acknowledges them. */
  async take(count: number): Promise<string[]> {
    const texts = [];
    while (texts.length < count) {
      const { payload, messageId } = await this.next("publish");
      texts.push(`${payload}`);
      await this.send({ cmd: "puback", messageId, reasonCode: 0 });
    }
    return texts;
  }

  /** Waits until the server has handled the packets so far. Returns the number of its unread packets. */
  async ping(): Promise<number> {
    await this.send({ cmd: "pingreq" });
    await this.next("pingresp");
    return this.#received.length;
  }

  /** Subscribes, by default with quality 2. Returns the code of the SUBACK. */
  async subscribe(topic: string, options: Partial<mqtt.ISubscription> = {}, identifier?: number): Promise<unknown> {
    const subscriptions = [{ topic, qos: 2, ...options } as const];
    const properties = { subscriptionIdentifier: identifier };
    await this.send({ cmd: "subscribe", messageId: ++this.lastId, subscriptions, properties });
    return (await this.next("suback")).granted[0];
  }

  /** Publishes, by default with quality 1. Unless the quality is 0, waits until the bus has the message. */
  async publish(topic: string, payload: string, fields: Partial<mqtt.IPublishPacket> = {}): Promise<void> {
    const { qos = 1 } = fields;
    const messageId = ++this.lastId;
    await this.send({ cmd: "publish", topic, payload, qos, dup: false, retain: false, messageId, ...fields });
    if (qos > 0) assert.equal((await this.next(qos === 1 ? "puback" : "pubrec")).reasonCode ?? 0, 0);
  }

  /** Sends a DISCONNECT, and waits until the server has closed the connection. */
  async disconnect(fields: Partial<mqtt.IDisconnectPacket> = {}): Promise<void> {
    await this.send({ cmd: "disconnect", reasonCode: 0, ...fields });
    while (await this.#read());
  }

  async #read(): Promise<boolean> {
    const buffer = Buffer.allocUnsafe(65_536);
    const size = await within(this.#connection.read(buffer).catch(() => null), "a packet");
    if (size !== null) this.#parser.parse(buffer.subarray(0, size));
    return size !== null;
  }

  [Symbol.dispose](): void {
    this.#connection[Symbol.dispose]();
  }
}
