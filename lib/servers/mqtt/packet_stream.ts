/**
 * The packets on one connection. Returns each packet of the client when it is complete, and writes those of the server
 * one after another.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { isTurnOver, waitForNextTick, waitForTurn } from "../../platform/async/fair_share.ts";
import { concatBytes } from "../../platform/encoding/bytes.ts";
import { type ByteStream, closeStream, ReadBuffer } from "../../platform/network/byte_stream.ts";
import type { MemoryBudget, MemoryOwner, SendBufferBudget } from "../../platform/runtime/memory_budget.ts";
import { realTime } from "../../platform/time/clock.ts";
import {
  CONNECT,
  type Dialect,
  encodePacket,
  encodePublishHead,
  type Mqtt,
  parsePacket,
  parsePacketSize,
  parsePublishHead,
  PUBLISH,
} from "../../protocols/mqtt/codec.ts";
import { MqttError, Reason } from "../../protocols/mqtt/reason.ts";

/** A PUBLISH of a client. With a `refusal`, it was too large, and its payload is missing. */
export type IncomingPublish = Mqtt.IPublishPacket & { readonly refusal?: MqttError };

/** Options of a {@linkcode PacketStream}. */
export interface PacketStreamOptions {
  /** Maximum bytes of a packet after its length. */
  readonly maxPacketBytes: number;
  /** Maximum number of topic filters in a packet. */
  readonly maxSubscriptions: number;
  /** The memory budget that the incomplete packets of all connections share until their clients have logged in. */
  readonly preAuthMemory: MemoryBudget;
  /** The memory budget for large messages that clients have yet to read. */
  readonly unread: SendBufferBudget;
}

/** Maximum bytes of incomplete or unread packets that do not count against the memory budget. */
const MAX_UNBUDGETED_BYTES = 4096;

/** Maximum bytes of a CONNECT. Each of its six long fields has 64 KB at most. */
const MAX_CONNECT_BYTES = 6 * 64 * 1024;

/**
 * Queued bytes and packets beyond which events wait. Packets count, too, since a small one keeps a larger buffer of the
 * library in memory.
 */
const HIGH_WATER_BYTES = 16 * 1024;
const HIGH_WATER_PACKETS = 32;

/** The type of a SUBSCRIBE, in the upper half of its first byte. */
const SUBSCRIBE = 8;

/** Whether a chunk is written by itself, and not copied. It fills the queue, so no further event follows it. */
function isLong({ length }: Uint8Array): boolean {
  return length > HIGH_WATER_BYTES;
}

/** The packets on a connection. */
export class PacketStream {
  /** The variant of MQTT that the client speaks, once its CONNECT says it. */
  dialect: Dialect = { protocolVersion: 4, bridgeMode: false };
  /** The memory budget for incomplete packets. It changes between two packets, once the client has logged in. */
  memory: MemoryBudget;
  /** When the current write began, on the clock of `realTime.now()`; `Infinity` if there is none. */
  writingSince = Infinity;
  /** When the wait for the next bytes began, on the same clock; `Infinity` while the server is busy with a packet. */
  readingSince = Infinity;
  /** The progress through a PUBLISH that is too large: when it began, on the same clock, and the bytes so far. */
  skipping: { readonly since: number; bytes: number } | undefined;
  readonly #stream: ByteStream;
  readonly #input: ReadBuffer;
  readonly #options: PacketStreamOptions;
  readonly #memoryOwner: MemoryOwner;
  /** Maximum bytes of a packet that the client accepts. */
  #clientMaxPacketBytes = Infinity;
  #queue: Uint8Array[] = [];
  #queuedBytes = 0;
  #writing: Promise<void> | undefined;
  /** The promise for which the queued packets wait. */
  #hold: Promise<void> | undefined;

  /** @param drop closes the connection, for a reason */
  constructor(stream: ByteStream, options: PacketStreamOptions, drop: (reason: string) => void = () => this.close()) {
    this.#memoryOwner = { drop: () => drop("the server has no memory left for partly received or unsent packets") };
    this.#stream = stream;
    this.#input = new ReadBuffer(stream);
    this.memory = options.preAuthMemory;
    this.#options = options;
  }

  /** Whether the next packet is a short PUBLISH that has arrived completely. */
  get hasNextPublish(): boolean {
    return this.#hasNext(PUBLISH);
  }

  /** Whether the next packet is a short SUBSCRIBE that has arrived completely. */
  get hasNextSubscribe(): boolean {
    return this.#hasNext(SUBSCRIBE);
  }

  #hasNext(type: number): boolean {
    const { bytes } = this.#input;
    // Three bytes hold each length below 16 KiB, and cannot be a malformed one.
    const size = bytes[0] >> 4 === type ? parsePacketSize(bytes.subarray(0, 3)) : undefined;
    return size !== undefined && bytes.length >= size.headerBytes + size.remainingLength;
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
    this.dialect = { protocolVersion: packet.protocolVersion ?? 4, bridgeMode: "bridgeMode" in packet };
    this.#clientMaxPacketBytes = packet.properties?.maximumPacketSize || Infinity;
    return packet;
  }

  /**
   * Reads the next packet.
   *
   * @param maxBytes maximum bytes of the packet after its length `@default as in the options`
   * @returns `undefined` if the client has disconnected
   * @throws {MqttError} If the packet breaks a rule or a limit.
   */
  async read(maxBytes: number = this.#options.maxPacketBytes): Promise<Mqtt.Packet | IncomingPublish | undefined> {
    const { maxSubscriptions } = this.#options;
    let received = 0;
    try {
      for (;;) {
        const { bytes } = this.#input;
        const size = parsePacketSize(bytes);
        if (size !== undefined) {
          const { headerBytes, remainingLength } = size;
          if (remainingLength > maxBytes) {
            const refusal = new MqttError(
              Reason.packetTooLarge,
              `a packet has ${remainingLength} bytes, and this server accepts ${maxBytes}`,
            );
            if (bytes[0] >> 4 !== PUBLISH) throw refusal;
            return await this.#skipPublish(headerBytes, remainingLength, refusal);
          }
          if (bytes.length >= headerBytes + remainingLength) {
            this.readingSince = Infinity;
            // Thousands of clients can complete a packet at the same time.
            if (isTurnOver()) await waitForTurn();
            this.#input.consume(headerBytes + remainingLength);
            return parsePacket(bytes.subarray(0, headerBytes + remainingLength), this.dialect, maxSubscriptions);
          }
          // Count received bytes. If the announced length counted, clients could disconnect others without sending it.
          if (bytes.length > MAX_UNBUDGETED_BYTES) this.#reserveMemory(bytes.length - received);
          received = bytes.length;
        }
        if (!await this.#fill()) return undefined;
      }
    } finally {
      this.skipping = undefined;
      this.memory.release(this.#memoryOwner);
    }
  }

  /**
   * Discards a PUBLISH as it arrives, and returns its head, so that the server can answer it. A client of version 5
   * knows the limit from its CONNACK, but Paho ignores that.
   */
  async #skipPublish(headerBytes: number, length: number, refusal: MqttError): Promise<IncomingPublish | undefined> {
    const input = this.#input;
    const [firstByte] = input.bytes;
    input.consume(headerBytes);
    const skipping = this.skipping = { since: realTime.now(), bytes: 0 };
    const headBytes = Math.min(length, MAX_UNBUDGETED_BYTES);
    while (input.size < headBytes) if (!await this.#fill()) return undefined;
    const head = parsePublishHead(firstByte, input.bytes.subarray(0, headBytes), this.dialect);
    if (head === undefined) throw refusal;
    while (skipping.bytes + input.size < length) {
      skipping.bytes += input.size;
      input.consume(input.size);
      if (isTurnOver()) await waitForTurn();
      if (!await this.#fill()) return undefined;
    }
    input.consume(length - skipping.bytes);
    this.readingSince = Infinity;
    return { ...head, refusal };
  }

  #fill(): Promise<boolean> {
    this.readingSince = realTime.now();
    return this.#input.fill();
  }

  /**
   * Takes memory for more bytes of an incomplete packet. If there is too little, the connection with the oldest
   * incomplete packet closes.
   */
  #reserveMemory(bytes: number): void {
    if (!this.memory.reserve(this.#memoryOwner, bytes)) {
      throw new MqttError(
        Reason.quotaExceeded,
        "the server has no memory left for partly received packets; retry later",
      );
    }
  }

  /**
   * Resolves when the queued bytes are written; `undefined` unless many are queued. Check it again before queuing an
   * event: several feeds of the client may wait for the same promise, and the first event may fill the queue.
   */
  get backpressure(): Promise<void> | undefined {
    // After a failed write, nothing is being written any more.
    return this.#queuedBytes > HIGH_WATER_BYTES || this.#queue.length > HIGH_WATER_PACKETS ? this.#writing : undefined;
  }

  /**
   * Writes the packets that are queued from now on only once a promise has resolved. If it rejects, each write does.
   * The promises of successive calls must settle in their order.
   */
  holdWrites(hold: Promise<void>): void {
    this.#hold = hold;
    hold.then(() => this.#hold === hold && (this.#hold = undefined), () => {});
  }

  /** Writes an answer, and waits only if many bytes are queued. So the answers to many packets share a sync. */
  async answer(packet: Mqtt.Packet): Promise<void> {
    this.send(packet).catch(() => this.close());
    await this.backpressure;
  }

  /**
   * Lets the packets that are queued in this task and its promises share a write. A write takes longer than to make a
   * dozen small packets. Live events are not gathered, since thousands of clients would then write without a pause.
   */
  gatherWrites(): void {
    this.#writing ??= waitForNextTick().then(() => this.#writeAll());
  }

  /** Encodes and writes an answer. Leaves out its properties, such as a reason, if the client accepts too few bytes. */
  send(packet: Mqtt.Packet): Promise<void> {
    const bytes = encodePacket(packet, this.dialect);
    if (bytes.length <= this.#clientMaxPacketBytes || !("properties" in packet)) return this.#write(bytes);
    return this.#write(encodePacket({ ...packet, properties: undefined }, this.dialect));
  }

  /**
   * Encodes and writes a PUBLISH. A long payload is not copied, so all its readers share it.
   *
   * @returns a promise as that of {@linkcode send}; `undefined` if the packet is larger than the client accepts
   */
  publish(packet: Omit<Mqtt.IPublishPacket, "payload">, payload: Uint8Array): Promise<void> | undefined {
    const { buffer, byteOffset, length } = payload;
    const chunks = isLong(payload)
      ? [encodePublishHead(packet, length, this.dialect), payload]
      : [encodePacket({ ...packet, payload: Buffer.from(buffer, byteOffset, length) }, this.dialect)];
    const bytes = chunks.reduce((sum, { length }) => sum + length, 0);
    return bytes > this.#clientMaxPacketBytes ? undefined : this.#write(...chunks);
  }

  /**
   * Writes the chunks of a packet.
   *
   * @returns a promise that resolves once the system has accepted all queued packets. It rejects if the connection has
   * closed.
   */
  #write(...chunks: readonly Uint8Array[]): Promise<void> {
    for (const chunk of chunks) {
      this.#queue.push(chunk);
      this.#queuedBytes += chunk.length;
      if (isLong(chunk)) this.#options.unread.reserve(chunk, chunk.length, this.#memoryOwner);
    }
    return this.#writing ??= this.#writeAll();
  }

  async #writeAll(): Promise<void> {
    try {
      while (this.#queue.length > 0) {
        const longAt = this.#queue.findIndex(isLong);
        await this.#writeChunk(concatBytes(this.#queue.splice(0, longAt === -1 ? Infinity : Math.max(1, longAt))));
      }
    } finally {
      for (const chunk of this.#queue.splice(0)) this.#options.unread.release(chunk, this.#memoryOwner);
      this.writingSince = Infinity;
      this.#writing = undefined;
    }
  }

  async #writeChunk(chunk: Uint8Array): Promise<void> {
    const { unread } = this.#options;
    if (chunk.length > MAX_UNBUDGETED_BYTES) unread.reserve(chunk, chunk.length, this.#memoryOwner);
    try {
      if (this.#hold !== undefined) await this.#hold;
      for (let written = 0; written < chunk.length;) {
        this.writingSince = realTime.now();
        // A full budget drops the chunk that is read least, and disconnects its readers.
        unread.touch(chunk);
        written += await this.#stream.write(chunk.subarray(written));
      }
      this.#queuedBytes -= chunk.length;
    } finally {
      unread.release(chunk, this.#memoryOwner);
    }
  }

  /** Closes the connection at once. */
  close(): void {
    closeStream(this.#stream);
  }
}
