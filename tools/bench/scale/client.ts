/** Clients and hubs for the measurements of scale, with real sockets and processes. */
import { CLI, RUN } from "../measure.ts";
import { Server } from "../server.ts";

const BATCH = "ollie.batch.v1";

/** Maximum number of clients that connect at the same time. */
const AT_ONCE = 100;

/** Starts `ollie hub` on a bus, at a free port unless the arguments name one. */
export function startHub(...args: string[]): Promise<Server> {
  const command = [
    ...RUN,
    "--allow-net",
    CLI,
    "hub",
    ...args.includes("--listen") ? [] : ["--listen", "127.0.0.1:0"],
    "--transport=ws",
    "--max-connections",
    "100000",
    ...args,
  ];
  return Server.start(command, "stderr");
}

/** A connection that counts received events, and reports when the expected number has arrived. */
export class Client {
  readonly #socket: WebSocket;
  #received = 0;
  #awaited = Infinity;
  #arrived = () => {};

  private constructor(socket: WebSocket) {
    this.#socket = socket;
    socket.onmessage = ({ data }: MessageEvent<string>) => {
      // A batch has one envelope a line.
      for (let at = 0; at >= 0; at = data.indexOf("\n", at + 1)) this.#received++;
      if (this.#received >= this.#awaited) this.#arrived();
    };
  }

  /**
   * Connects.
   *
   * @param url the address of a hub
   * @param batch whether it accepts several envelopes in a frame
   */
  static async connect(url: string, batch = false): Promise<Client> {
    const socket = new WebSocket(url, batch ? [BATCH] : []);
    await new Promise((resolve, reject) => {
      socket.onopen = resolve;
      socket.onerror = () => reject(new Error(`${url} cannot be reached`));
    });
    socket.onerror = null;
    const client = new Client(socket);
    await client.#ping();
    return client;
  }

  /** Connects several clients, some at a time. */
  static async connectMany(count: number, url: string, batch = false): Promise<Client[]> {
    const clients: Client[] = [];
    while (clients.length < count) {
      const some = Array.from({ length: Math.min(AT_ONCE, count - clients.length) }, () => Client.connect(url, batch));
      clients.push(...await Promise.all(some));
    }
    return clients;
  }

  /** Subscribes; resolves when the hub has accepted it. */
  async subscribe(topic: string): Promise<void> {
    this.#socket.send(JSON.stringify({ type: "__subscribe", payload: { topic } }));
    await this.#ping();
  }

  /**
   * Replays a topic that has one stored event. Resolves when this event and the end of the replay have arrived.
   */
  async resume(topic: string): Promise<void> {
    const came = this.next(2);
    this.#socket.send(JSON.stringify({ type: "__subscribe", payload: { topic, replay: "all" } }));
    await came;
  }

  /** Publishes. */
  publish(topic: string, payload: string): void {
    this.#socket.send(JSON.stringify({ type: topic, payload }));
  }

  /** Resolves when a number of events has arrived after this call. Call it before they are published. */
  next(count: number): Promise<void> {
    return new Promise((resolve) => {
      this.#received = 0;
      this.#awaited = count;
      this.#arrived = () => {
        this.#awaited = Infinity;
        resolve();
      };
    });
  }

  /** Closes the connection. */
  close(): void {
    this.#socket.close();
  }

  async #ping(): Promise<void> {
    const pong = this.next(1);
    this.#socket.send(JSON.stringify({ type: "__ping", payload: null }));
    await pong;
  }
}
