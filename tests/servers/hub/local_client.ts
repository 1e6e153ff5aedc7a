/** A hub and its clients without a network between them, so that a test decides the order of all steps. */
import type { RawBus } from "../../../lib/backends/mod.ts";
import {
  type Access,
  type AddConnectionOptions,
  Hub,
  type HubConnection,
  type HubOptions,
} from "../../../lib/servers/hub/mod.ts";
import { within } from "../../support/deadline.ts";
import type { Heard } from "./raw_websocket.ts";

/** Starts a hub that closes at the end of the block. */
export async function openHub(bus: RawBus, options: HubOptions = {}): Promise<Hub & AsyncDisposable> {
  const hub = new Hub(bus, { log() {}, ...options });
  await hub.ready;
  return Object.assign(hub, { [Symbol.asyncDispose]: () => hub.close() });
}

/** A client that is its own socket. The hub handles its messages before {@linkcode say} returns, unless they wait. */
export class LocalClient {
  readonly connection: HubConnection;
  bufferedAmount = 0;
  /** The code with which the hub has closed the connection. */
  closeCode: number | undefined;
  readonly #hub: Hub;
  readonly #unread: Heard[] = [];
  #received = Promise.withResolvers<void>();
  #isStalled = false;

  constructor(hub: Hub, access: Access, renewToken?: AddConnectionOptions["renewToken"]) {
    this.#hub = hub;
    this.connection = hub.addConnection(this, { access, renewToken });
  }

  /** Connects a client that has renewed its token. It loses only its forbidden subscriptions, not its connection. */
  static async connectRenewing(hub: Hub, access: Access): Promise<LocalClient> {
    const client = new LocalClient(hub, access, () => Promise.resolve(access));
    client.say("__authenticate", { token: "same" });
    await client.readThrough("__authenticated");
    return client;
  }

  send(text: string): void {
    if (this.#isStalled) this.bufferedAmount += text.length;
    this.#unread.push(JSON.parse(text));
    this.#received.resolve();
  }

  close(code?: number): void {
    this.closeCode = code;
    this.#received.resolve();
  }

  /** Sends a message to the hub. */
  say(type: string, payload: unknown, fields: object = {}): void {
    this.#hub.receive(this, JSON.stringify({ type, payload, ...fields }));
  }

  /** Returns the unread messages, up to and including the first of a type. */
  async readThrough(type: string): Promise<Heard[]> {
    for (;;) {
      const index = this.#unread.findIndex((message) => message.type === type);
      if (index >= 0) return this.#unread.splice(0, index + 1);
      if (this.closeCode !== undefined) throw new Error(`the hub closed with ${this.closeCode} before a ${type}`);
      this.#received = Promise.withResolvers();
      await within(this.#received.promise, `a ${type}`);
    }
  }

  /** Returns the payload of the next message of a type, and drops the messages before it. */
  async hear(type: string): Promise<Heard> {
    return (await this.readThrough(type)).at(-1)?.payload;
  }

  /** Returns the messages that come before the answer to a ping. */
  async settle(): Promise<Heard[]> {
    this.say("__ping", null);
    return (await this.readThrough("__pong")).slice(0, -1);
  }

  /**
   * Drops the unread messages, and fills the socket, so that stored events and jobs wait.
   *
   * @returns a function that empties the socket
   */
  async stall(): Promise<() => void> {
    await this.settle();
    this.#isStalled = true;
    this.say("__ping", "x".repeat(200_000));
    await this.readThrough("__pong");
    return () => {
      this.#isStalled = false;
      this.bufferedAmount = 0;
    };
  }
}

/** Returns the topic of an event, or the type of a control message. */
export function toTopic({ type, id }: Heard): string {
  return id ? `${type}:${id}` : type;
}
