/** MQTT.js as a client in tests, which read its messages one after another. */
import { connect, type IClientOptions, type IPublishPacket, type MqttClient } from "mqtt";
import { Queue } from "../../../lib/platform/async/queue.ts";
import { within } from "../../support/deadline.ts";

/** A message that a client has received. */
export interface Received {
  readonly topic: string;
  readonly text: string;
  readonly retain: boolean;
  readonly qos: number;
  readonly properties: IPublishPacket["properties"];
}

/** A client that is connected. It disconnects at the end of the block. */
export class TestClient implements AsyncDisposable {
  /** The client of MQTT.js. */
  readonly client: MqttClient;
  readonly #messages = new Queue<Received>();
  readonly #waiting = new Queue<(message: Received) => void>();

  /** Whether the server has resumed a session. */
  readonly isSessionPresent: Promise<boolean>;
  /** The prefix of response topics, if the client has asked for it. */
  responseInformation: string | undefined;

  private constructor(client: MqttClient) {
    this.client = client;
    const { promise, resolve, reject } = Promise.withResolvers<boolean>();
    this.isSessionPresent = promise;
    client.once("connect", ({ sessionPresent, properties }) => {
      this.responseInformation = properties?.responseInformation;
      resolve(sessionPresent);
    });
    client.once("error", reject);
    client.once("close", () => reject(new Error("the server has closed the connection")));
    // Stored messages come right after the CONNACK.
    client.on("message", (topic, payload, { retain, qos, properties }) => {
      const message = { topic, text: payload.toString(), retain, qos, properties };
      const waiting = this.#waiting.shift();
      if (waiting === undefined) this.#messages.push(message);
      else waiting(message);
    });
  }

  /** Connects to a server. */
  static async connect(url: string, options: IClientOptions = {}): Promise<TestClient> {
    const client = new TestClient(connect(url, { reconnectPeriod: 0, ...options }));
    await within(client.isSessionPresent, "a CONNACK");
    return client;
  }

  /** The next message. */
  next(): Promise<Received> {
    const message = this.#messages.shift();
    if (message !== undefined) return Promise.resolve(message);
    return within(new Promise((resolve) => this.#waiting.push(resolve)), "a message");
  }

  /** Topics and texts of the next few messages. */
  async take(count: number): Promise<string[]> {
    const texts = [];
    for (let i = 0; i < count; i++) {
      const { topic, text } = await this.next();
      texts.push(`${topic} ${text}`);
    }
    return texts;
  }

  /** Breaks the connection without a DISCONNECT. */
  vanish(): void {
    this.client.stream.destroy();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.client.endAsync();
  }
}
