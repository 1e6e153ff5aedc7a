/**
 * A hub that a test controls. It refuses requests, closes connections at any moment, stays silent, or sends invalid
 * messages.
 */
import assert from "node:assert/strict";
import { Queue } from "../../../lib/platform/async/queue.ts";
import { splitBatch } from "../../../lib/protocols/hub/framing.ts";
import { toRecord } from "../../../lib/protocols/hub/envelope.ts";
import { AGREEMENT, HUB_SUBPROTOCOL, OFFER } from "../../../lib/protocols/hub/agreement.ts";
import { within } from "../../support/deadline.ts";

/** A message from a client. */
export interface Asked {
  readonly type: string;
  readonly id: string;
  readonly payload: unknown;
  readonly payload_base64?: string;
  readonly producer?: object;
  readonly ref?: unknown;
}

/** A queue of items that a test waits for one by one. */
class Coming<Item> {
  readonly #items = new Queue<Item>();
  #waiting: ((item: Item) => void)[] = [];

  push(item: Item): void {
    const waiting = this.#waiting.shift();
    if (waiting !== undefined) waiting(item);
    else this.#items.push(item);
  }

  next(what: string): Promise<Item> {
    const item = this.#items.shift();
    if (item !== undefined) return Promise.resolve(item);
    return within(new Promise((resolve) => this.#waiting.push(resolve)), what);
  }

  get size(): number {
    return this.#items.size;
  }
}

/** A hub whose connections the test controls. */
export class ScriptedHub implements AsyncDisposable {
  readonly #server: Deno.HttpServer<Deno.NetAddr>;
  readonly #peers = new Coming<Peer>();
  readonly #all = new Set<Peer>();
  /** The path and headers of each request, including upgrades. */
  readonly requests: Request[] = [];

  /** @param options its port, its answer to an offer (`null` for none), and a response with which it refuses connections */
  constructor(
    options: {
      readonly port?: number;
      readonly answer?: string | null;
      /** Whether it selects the first subprotocol, so that a client waits for the answer only briefly. */
      readonly echoes?: boolean;
      readonly refuse?: (request: Request) => Response | undefined;
    } = {},
  ) {
    this.#server = Deno.serve(
      { hostname: "127.0.0.1", port: options.port ?? 0, onListen() {} },
      (request) => {
        this.requests.push(request);
        const refusal = options.refuse?.(request);
        if (refusal !== undefined) return refusal;
        const protocols = request.headers.get("sec-websocket-protocol")?.split(/, */) ?? [];
        const { socket, response } = Deno.upgradeWebSocket(request, {
          protocol: options.echoes ? protocols[0] : protocols.find((name) => name === HUB_SUBPROTOCOL),
        });
        const peer = new Peer(socket, protocols);
        this.#all.add(peer);
        peer.closed.then(() => this.#all.delete(peer));
        socket.addEventListener("open", () => {
          if (options.answer !== null) peer.raw(options.answer ?? AGREEMENT);
          this.#peers.push(peer);
        });
        return response;
      },
    );
  }

  /** Its port. */
  get port(): number {
    return this.#server.addr.port;
  }

  /** Its address. */
  get url(): string {
    return `ws://127.0.0.1:${this.port}/`;
  }

  /** Returns the next connection. */
  next(): Promise<Peer> {
    return this.#peers.next("a connection");
  }

  /** Number of open connections. */
  get size(): number {
    return this.#all.size;
  }

  /** Closes all connections, as a restarted hub does. */
  async [Symbol.asyncDispose](): Promise<void> {
    for (const peer of this.#all) peer.close(1001, "the hub is ending");
    await within(Promise.all(Array.from(this.#all, (peer) => peer.closed)), "the end of the connections");
    await this.#server.shutdown();
  }
}

/** A connection of a client. */
export class Peer {
  /** The subprotocols that the client offered. */
  readonly protocols: readonly string[];
  /** The close event of the connection. */
  readonly closed: Promise<CloseEvent>;
  /** The most messages that the client has sent in one frame. */
  largestBatch = 0;
  readonly #socket: WebSocket;
  readonly #asked = new Coming<Asked>();

  /** @param socket the hub's end of the connection */
  constructor(socket: WebSocket, protocols: readonly string[]) {
    this.#socket = socket;
    this.protocols = protocols;
    socket.addEventListener("message", ({ data }) => {
      if (data === OFFER) return;
      const messages = (splitBatch(data) ?? [data]).map((text) => JSON.parse(text));
      this.largestBatch = Math.max(this.largestBatch, messages.length);
      for (const asked of messages) this.#asked.push(asked);
    });
    this.closed = new Promise((resolve) => socket.addEventListener("close", resolve));
  }

  /** Returns the next message of the client. */
  next(): Promise<Asked> {
    return this.#asked.next("a frame of the client");
  }

  /** Returns the next message, which must have this type. It skips an `__unsubscribe` before a `__subscribe`. */
  async expect(type: string): Promise<Asked> {
    const asked = await this.next();
    if (asked.type === "__unsubscribe" && type === "__subscribe") return await this.expect(type);
    assert.equal(asked.type, type);
    return asked;
  }

  /** Number of received messages that the test has not read. */
  get waiting(): number {
    return this.#asked.size;
  }

  /** Waits for a `__subscribe` and accepts it. Returns its payload. */
  async accept(position?: string): Promise<unknown> {
    const request = await this.expect("__subscribe");
    this.subscribed(request, position);
    return request.payload;
  }

  /** Accepts a `__subscribe`, whose filters are live from a position on. */
  subscribed({ payload, ref }: Asked, position?: string): void {
    const topic = readTopic(payload);
    if (toRecord(payload).replay === 0) return this.send({ type: "__subscribed", payload: { topic, ref, position } });
    this.send({ type: "__subscribed", payload: { topic, ref } }, { type: "__live", payload: { ref, position } });
  }

  /** Refuses a `__subscribe`. */
  async refuse(reason: string, topic?: string): Promise<unknown> {
    const { payload, ref } = await this.expect("__subscribe");
    this.send({ type: "__error", payload: { reason, topic: topic ?? readTopic(payload), ref, refused: true } });
    return payload;
  }

  /** Waits for an event and acknowledges it. Returns its payload. */
  async publish(at = "1"): Promise<unknown> {
    const { type, ref, payload } = await this.next();
    assert(!type.startsWith("__"), `${type} is no event`);
    this.send({ type: "__published", payload: { receipts: [[ref, at, getTime(0)]] } });
    return payload;
  }

  /** Sends envelopes in one frame. */
  send(...envelopes: readonly object[]): void {
    this.raw(envelopes.map((envelope) => JSON.stringify({ id: "", ...envelope })).join("\n"));
  }

  /** Sends events of the topic `n`. Each number is the payload, id and time of one, and part of its position. */
  events(...numbers: readonly number[]): void {
    this.send(...numbers.map((n) => createEvent("n", n)));
  }

  /** Does the same for the replay of a request. */
  replay({ ref }: Asked, ...numbers: readonly number[]): void {
    this.send(...numbers.map((n) => ({ ...createEvent("n", n), ref })));
  }

  /** Sends a frame. */
  raw(frame: string | Uint8Array<ArrayBuffer>): void {
    if (this.#socket.readyState === WebSocket.OPEN) this.#socket.send(frame);
  }

  /** Closes the connection. */
  close(code?: number, reason?: string): void {
    this.#socket.close(code, reason);
  }
}

/** Returns an event as a hub sends it, dated in the given second. */
export function createEvent(type: string, n: number): object {
  return { type, payload: n, at: String(n), time: getTime(n), position: `p${n}` };
}

/** Returns a time some seconds after the first one. */
export function getTime(seconds: number): string {
  return new Date(Date.UTC(2026, 4, 8) + seconds * 1000).toISOString().replace("Z", "000000Z");
}

function readTopic(payload: unknown): unknown {
  assert(typeof payload === "object" && payload !== null && "topic" in payload);
  return payload.topic;
}
