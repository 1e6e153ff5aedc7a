/**
 * Clients of a hub that stay while it restarts, as a process of their own: `returning_clients.ts PORT COUNT [TOPIC]`.
 * It prints two lines: how long all took to connect, and when all had returned, in milliseconds since 1970.
 * With a TOPIC, a client has returned only when it has also received an event of that topic. A second such event has
 * a {@linkcode NumberRange}. The process prints a third line once each client has had its events of that range.
 *
 * They send what `HubClient` sends, and wait as long between attempts. But they write to bare sockets: thousands of
 * `HubClient`s in one process are as busy as the hub, so the benchmark would measure them.
 */
import { Buffer } from "node:buffer";
import { computeBackoffMs, sleep } from "../../lib/platform/async/timers.ts";
import { HUB_SUBPROTOCOL, OFFER } from "../../lib/protocols/hub/agreement.ts";
import { measureMs } from "./measure.ts";

/** Maximum number of clients that connect for the first time at once. */
const CONNECT_BATCH_SIZE = 100;

/** The opcodes of RFC 6455. */
const OPCODE = { text: 1, close: 8, ping: 9, pong: 10 } as const;

const [port, count] = Deno.args.slice(0, 2).map(Number);
const markerTopic = Deno.args.at(2);

const HANDSHAKE = Buffer.from(
  `GET / HTTP/1.1\r\nHost: 127.0.0.1:${port}\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n` +
    "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n" +
    `Sec-WebSocket-Protocol: ${HUB_SUBPROTOCOL}\r\n\r\n`,
);

/** The numbers of some events, without `end`. Each has its number in its payload, and the users take turns. */
export interface NumberRange {
  readonly first: number;
  readonly end: number;
}

/** The fields of an envelope that a client reads. */
interface Envelope {
  readonly type: string;
  readonly payload?: { readonly position?: string; readonly number?: number; readonly range?: NumberRange };
  readonly position?: string;
}

/** A client's end of a WebSocket, for whole frames below 64 KB. */
class BareSocket {
  readonly #connection: Deno.Conn;
  readonly #buffer = Buffer.allocUnsafe(1024);
  #unread = Buffer.alloc(0);

  constructor(connection: Deno.Conn) {
    this.#connection = connection;
  }

  async handshake(): Promise<void> {
    await this.#connection.write(HANDSHAKE);
    while (!this.#unread.includes("\r\n\r\n")) await this.#receive();
    const response = this.#take(this.#unread.indexOf("\r\n\r\n") + 4).toString();
    if (!response.startsWith("HTTP/1.1 101")) throw new Error(response);
  }

  /** Sends a frame. Its mask is zero, which leaves the payload as it is. */
  async send(opcode: number, payload: Uint8Array): Promise<void> {
    const { length } = payload;
    const size = length < 126 ? [0x80 | length] : [0x80 | 126, length >> 8, length & 0xff];
    await this.#connection.write(Buffer.concat([Uint8Array.of(0x80 | opcode, ...size, 0, 0, 0, 0), payload]));
  }

  /** Returns the text of the next message, and answers control frames. It throws once the connection has closed. */
  async readText(): Promise<string> {
    for (;;) {
      while (this.#unread.length < 2 || (this.#unread[1] === 126 && this.#unread.length < 4)) await this.#receive();
      const [first, size] = this.#take(2);
      const length = size === 126 ? this.#take(2).readUInt16BE() : size;
      while (this.#unread.length < length) await this.#receive();
      const [opcode, payload] = [first & 0xf, this.#take(length)];
      if (opcode === OPCODE.text) return payload.toString();
      if (opcode === OPCODE.ping) await this.send(OPCODE.pong, payload);
      if (opcode === OPCODE.close) await this.send(OPCODE.close, payload);
    }
  }

  async #receive(): Promise<void> {
    const length = await this.#connection.read(this.#buffer);
    if (length === null) throw new Error("the hub has closed the connection");
    this.#unread = Buffer.concat([this.#unread, this.#buffer.subarray(0, length)]);
  }

  #take(length: number): Buffer {
    const taken = this.#unread.subarray(0, length);
    this.#unread = this.#unread.subarray(length);
    return taken;
  }
}

/** A subscriber of one user's events, which reconnects and resumes for ever. */
class Client {
  readonly subscribed = Promise.withResolvers<void>();
  readonly #resubscribed = Promise.withResolvers<void>();
  readonly #marked = Promise.withResolvers<void>();
  readonly returned = Promise.all([this.#resubscribed.promise, markerTopic && this.#marked.promise]);
  readonly checked = Promise.withResolvers<void>();
  readonly #user: number;
  readonly #filters: readonly string[];
  /** The numbers of the events that the client has received. */
  readonly #numbers: number[] = [];
  #position: string | undefined;
  #subscriptions = 0;
  #failures = 0;

  constructor(user: number) {
    this.#user = user;
    this.#filters = markerTopic === undefined ? [`user:${user}`] : [`user:${user}`, markerTopic];
  }

  async run(): Promise<never> {
    for (;;) {
      // Each connection ends with an error: it is refused, or the hub closes it.
      await this.#runConnection().catch(() => {});
      await sleep(computeBackoffMs(this.#failures++));
    }
  }

  async #runConnection(): Promise<never> {
    using connection = await Deno.connect({ hostname: "127.0.0.1", port });
    connection.setNoDelay();
    const socket = new BareSocket(connection);
    await socket.handshake();
    const send = (envelope: object) => socket.send(OPCODE.text, Buffer.from(JSON.stringify(envelope)));
    const start = this.#position === undefined ? { replay: 0 } : { after: this.#position };
    await socket.send(OPCODE.text, Buffer.from(OFFER));
    await send({ type: "__subscribe", id: "", payload: { topic: this.#filters, ...start }, ref: 1 });
    for (;;) {
      for (const line of (await socket.readText()).split("\n")) this.#handle(JSON.parse(line));
    }
  }

  #handle(envelope: Envelope): void {
    const { type, payload, position } = envelope;
    if (type === "__agreed") return;
    this.#failures = 0;
    this.#position = position ?? payload?.position ?? this.#position;
    if (type === "__subscribed") (this.#subscriptions++ === 0 ? this.subscribed : this.#resubscribed).resolve();
    else if (payload?.number !== undefined) this.#numbers.push(payload.number);
    else if (payload?.range !== undefined) this.#checkNumbers(payload.range);
    else if (type === markerTopic) this.#marked.resolve();
    else if (type === "__gap" || type === "__error") fail(`a client did not resume: ${JSON.stringify(envelope)}`);
  }

  #checkNumbers({ first, end }: NumberRange): void {
    const expected = [];
    for (let number = this.#user; number < end; number += count) if (number >= first) expected.push(number);
    const received = this.#numbers.filter((number) => number >= first);
    if (`${received}` !== `${expected}`) fail(`a client received the events [${received}], not [${expected}]`);
    this.checked.resolve();
  }
}

function fail(message: string): never {
  console.error(message);
  Deno.exit(1);
}

const clients = Array.from({ length: count }, (_, user) => new Client(user));
const milliseconds = await measureMs(async () => {
  for (let first = 0; first < count; first += CONNECT_BATCH_SIZE) {
    const batch = clients.slice(first, first + CONNECT_BATCH_SIZE);
    await Promise.all(batch.map((client) => Promise.race([client.run(), client.subscribed.promise])));
  }
});
console.log(`${milliseconds}`);
await Promise.all(clients.map(({ returned }) => returned));
console.log(`${Date.now()}`);
if (markerTopic !== undefined) {
  await Promise.all(clients.map(({ checked }) => checked.promise));
  console.log("complete");
}
Deno.exit();
