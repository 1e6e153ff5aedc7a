/**
 * The packets on one connection. Returns each packet of the client when it is complete, and writes those of the server
 * one after another.
 *
 * @module
 */
import { isTurnOver, yieldToEventLoop } from "../../async/event_loop.ts";
import { concatenated } from "../../encoding/bytes.ts";
import { type ByteStream, closeStream, Input } from "../../network/input.ts";
import type { MemoryBudget, MemoryOwner } from "../../runtime/memory_budget.ts";
import { CONNECT, type Dialect, encodePacket, type Mqtt, parsePacket, sizeOfPacket } from "./codec.ts";
import { MqttError, Reason } from "./reason.ts";

/** Options of a {@linkcode PacketStream}. */
export interface PacketStreamOptions {
  /** Maximum bytes of a packet after its length. */
  readonly maxPacketBytes: number;
  /** Maximum number of topic filters in a packet. */
  readonly maxSubscriptions: number;
  /** The memory budget that the incomplete packets of all connections share until their clients have logged in. */
  readonly strangersMemory: MemoryBudget;
  /** The memory budget for large messages that clients have yet to read. */
  readonly unread: MemoryBudget;
}

/** Maximum bytes of incomplete or unread packets that do not count against the memory budget. */
const FREE_BYTES = 4096;

/** Maximum bytes of a CONNECT. Each of its six long fields has 64 KB at most. */
const MAX_CONNECT_BYTES = 6 * 64 * 1024;

/** If more bytes or packets are queued, events wait. A small packet keeps a larger buffer of the library in memory. */
const MANY_BYTES = 64 * 1024;
const MANY_PACKETS = 32;

/** The packets on a connection. */
export class PacketStream {
  /** The variant of MQTT that the client speaks, once its CONNECT says it. */
  dialect: Dialect = { protocolVersion: 4, bridgeMode: false };
  /** The memory budget for incomplete packets. It changes between two packets, once the client has logged in. */
  memory: MemoryBudget;
  readonly #stream: ByteStream;
  readonly #input: Input;
  readonly #options: PacketStreamOptions;
  readonly #owner: MemoryOwner;
  /** Maximum bytes of a packet that the client accepts. */
  #maxSentBytes = Infinity;
  #queue: Uint8Array[] = [];
  #queuedBytes = 0;
  #writing: Promise<void> | undefined;
  #writingSince = Infinity;
  #isClosed = false;

  /**
   * @param stream the connection
   * @param options limits
   * @param drop closes the connection, for a reason
   */
  constructor(stream: ByteStream, options: PacketStreamOptions, drop: (reason: string) => void = () => this.close()) {
    this.#owner = { drop: () => drop("its packets were incomplete or unread, and so were too many others") };
    this.#stream = stream;
    this.#input = new Input(stream);
    this.memory = options.strangersMemory;
    this.#options = options;
  }

  /** When the current write began, on the clock of `performance.now()`; `Infinity` if there is none. */
  get writingSince(): number {
    return this.#writingSince;
  }

  /**
   * Reads the first packet. Refuses any other than a CONNECT by its first byte, since the client may have no rights.
   *
   * @returns `undefined` if the client has disconnected
   * @throws {MqttError} If the packet is not a CONNECT, or breaks a rule or a limit.
   */
  async readConnect(): Promise<Mqtt.IConnectPacket | undefined> {
    while (this.#input.size === 0) if (!await this.#input.fill()) return undefined;
    if (this.#input.bytes[0] >> 4 !== CONNECT) {
      throw new MqttError(Reason.protocolError, "the first packet is not a CONNECT");
    }
    const packet = await this.read(Math.min(this.#options.maxPacketBytes, MAX_CONNECT_BYTES));
    if (packet?.cmd !== "connect") return undefined;
    this.dialect = { protocolVersion: packet.protocolVersion === 5 ? 5 : 4, bridgeMode: "bridgeMode" in packet };
    this.#maxSentBytes = packet.properties?.maximumPacketSize || Infinity;
    return packet;
  }

  /**
   * Reads the next packet.
   *
   * @param maxBytes maximum bytes of the packet after its length `@default as in the options`
   * @returns `undefined` if the client has disconnected
   * @throws {MqttError} If the packet breaks a rule or a limit.
   */
  async read(maxBytes: number = this.#options.maxPacketBytes): Promise<Mqtt.Packet | undefined> {
    const { maxSubscriptions } = this.#options;
    let received = 0;
    try {
      for (;;) {
        const { bytes } = this.#input;
        const size = sizeOfPacket(bytes);
        if (size !== undefined) {
          const { head, body } = size;
          if (body > maxBytes) {
            throw new MqttError(
              Reason.packetTooLarge,
              `a packet has ${body} bytes, and this server accepts ${maxBytes}`,
            );
          }
          if (bytes.length >= head + body) {
            // Thousands of clients can complete a packet at the same time.
            if (isTurnOver()) await yieldToEventLoop();
            this.#input.consume(head + body);
            return parsePacket(bytes.subarray(0, head + body), this.dialect, maxSubscriptions);
          }
          // Count received bytes. If the announced length counted, clients could disconnect others without sending it.
          if (bytes.length > FREE_BYTES) this.#reserve(bytes.length - received);
          received = bytes.length;
        }
        if (!await this.#input.fill()) return undefined;
      }
    } finally {
      this.memory.give(this.#owner);
    }
  }

  /**
   * Takes memory for more bytes of an incomplete packet. If there is too little, the connection with the oldest
   * incomplete packet closes.
   */
  #reserve(bytes: number): void {
    if (!this.memory.take(this.#owner, bytes)) {
      throw new MqttError(Reason.quotaExceeded, "this server receives too much at once; retry later");
    }
  }

  /**
   * Exists while many bytes are queued, and resolves when they are written. Check it again before queuing an event: a
   * thousand subscriptions of the client may wait for the same promise, and the first event may fill the queue.
   */
  get full(): Promise<void> | undefined {
    // After a failed write, nothing is being written any more.
    return this.#queuedBytes > MANY_BYTES || this.#queue.length > MANY_PACKETS ? this.#writing : undefined;
  }

  /** Encodes a packet. Returns `undefined` if it is larger than the client accepts. */
  encode(packet: Mqtt.Packet): Uint8Array | undefined {
    const bytes = encodePacket(packet, this.dialect);
    return bytes.length > this.#maxSentBytes ? undefined : bytes;
  }

  /** Encodes and writes an answer. Leaves out its properties, such as a reason, if the client accepts too few bytes. */
  send(packet: Mqtt.Packet): Promise<void> {
    const bare = () => "properties" in packet ? { ...packet, properties: undefined } : packet;
    return this.write(this.encode(packet) ?? encodePacket(bare(), this.dialect));
  }

  /**
   * Writes a packet.
   *
   * @param packet its bytes
   * @returns a promise that resolves once the system has accepted all queued packets. It rejects if the connection has
   * closed.
   */
  write(packet: Uint8Array): Promise<void> {
    this.#queue.push(packet);
    this.#queuedBytes += packet.length;
    return this.#writing ??= this.#writeAll();
  }

  async #writeAll(): Promise<void> {
    const { unread } = this.#options;
    try {
      while (this.#queue.length > 0) {
        const bytes = concatenated(this.#queue.splice(0));
        for (let done = 0; done < bytes.length;) {
          this.#writingSince = performance.now();
          // Renew the reservation: a full budget evicts the oldest one and disconnects its client.
          unread.give(this.#owner);
          if (bytes.length > FREE_BYTES) unread.take(this.#owner, bytes.length);
          done += await this.#stream.write(bytes.subarray(done));
        }
        this.#queuedBytes -= bytes.length;
      }
    } finally {
      unread.give(this.#owner);
      this.#writingSince = Infinity;
      this.#writing = undefined;
    }
  }

  /** Closes the connection at once. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    closeStream(this.#stream);
  }
}
