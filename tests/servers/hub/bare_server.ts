/** A server that knows only the basic protocol, on `Deno.upgradeWebSocket`. */
import { until } from "../../support/deadline.ts";

/** A bare server. It sends no answers, and selects no subprotocol unless it is told to. */
export class BareServer implements AsyncDisposable {
  /** Every envelope that clients have sent, except their offers of extensions. */
  readonly received: unknown[] = [];
  readonly #topics = new Map<WebSocket, Set<unknown>>();
  readonly #server: Deno.HttpServer<Deno.NetAddr>;

  /** @param options whether it selects the first subprotocol, and its response to other requests */
  constructor({ echoes = false, respond = (_request: Request) => new Response(null, { status: 404 }) } = {}) {
    this.#server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, (request) => {
      if (!request.headers.has("upgrade")) return respond(request);
      const protocol = echoes ? request.headers.get("sec-websocket-protocol")?.split(",")[0] : undefined;
      const { socket, response } = Deno.upgradeWebSocket(request, { protocol });
      socket.onopen = () => this.#topics.set(socket, new Set());
      socket.onclose = () => this.#topics.delete(socket);
      socket.onmessage = ({ data }) => this.#receive(socket, data);
      return response;
    });
  }

  /** Its address. */
  get url(): string {
    return `ws://127.0.0.1:${this.#server.addr.port}/`;
  }

  /** Waits until a client has subscribed to a `type:id`. */
  subscribed(topic: string): Promise<void> {
    return until(`a subscriber of ${topic}`, () => [...this.#topics.values()].some((topics) => topics.has(topic)));
  }

  /** Sends a frame to the subscribers of a `type:id`. */
  forward(topic: string, frame: string): void {
    for (const [socket, topics] of this.#topics) {
      if (topics.has(topic) && socket.readyState === WebSocket.OPEN) socket.send(frame);
    }
  }

  /** Closes all connections. */
  disconnect(): void {
    for (const socket of this.#topics.keys()) socket.close();
    this.#topics.clear();
  }

  #receive(socket: WebSocket, frame: string): void {
    const envelope = JSON.parse(frame);
    const { type, id, payload } = envelope;
    if (payload?.topic !== "__ollie:1") this.received.push(envelope);
    if (type === "__subscribe") this.#topics.get(socket)?.add(payload.topic);
    else if (type === "__unsubscribe") this.#topics.get(socket)?.delete(payload.topic);
    else this.forward(`${type}:${id}`, frame);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.disconnect();
    await this.#server.shutdown();
  }
}
