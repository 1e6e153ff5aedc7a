/**
 * A subscription at a 9P server: it reads `event.json`, on one connection after another.
 *
 * @module
 */
import type { RawSubscribeOptions } from "../../core/bus/bus.ts";
import type { Position, StartPosition } from "../../core/bus/position/position.ts";
import { formatStart } from "../../core/bus/subscription/period.ts";
import { RemoteSubscription } from "../../core/bus/subscription/remote.ts";
import { estimateQueuedBytes, type EventOrError } from "../../core/bus/subscription/subscription.ts";
import { GapError, UnreadableEventError } from "../../core/event/errors.ts";
import { enforcePayloadLimit } from "../../core/event/payload.ts";
import { escapeFilter } from "../../core/filter/foreign_wildcard.ts";
import { concatBytes } from "../../platform/encoding/bytes.ts";
import { BusError, createPublicError } from "../../platform/errors/bus_error.ts";
import { parseGap, toBusError } from "../../protocols/ninep/bus_error.ts";
import { NinepError } from "../../protocols/ninep/error.ts";
import type { RemoteFile } from "./client.ts";
import type { ConnectionManager, NinepConnection } from "./connections.ts";
import { parseBounds, parseEventRecord } from "./record.ts";

/** Maximum bytes of a line from a server. */
const MAX_LINE_BYTES = 256 * 1024 * 1024;
/** Maximum bytes of events that wait for the subscriber. While there are more, the subscription does not read. */
const MAX_PREFETCH_BYTES = 1024 * 1024;
/** Maximum number of reads for the line with the position where the events begin. */
const MAX_BOUNDS_READS = 16;
const NEWLINE = 10;

const utf8 = new TextEncoder();

/** Options of a {@linkcode NinepSubscription}. */
export interface NinepSubscriptionOptions {
  /** The filters, which have been checked. */
  readonly filters: readonly string[];
  /** Options of all subscriptions. */
  readonly options: RawSubscribeOptions;
  /** Number of reads that wait at the server. */
  readonly readsInFlight: number;
  /** The address of the server. */
  readonly address: string;
  /** Connects to the server. */
  readonly connections: ConnectionManager;
  /** Called once, when the subscription ends. */
  readonly release: () => void;
}

/** Joins the parts of a line that is longer than a read. */
class LineBuffer {
  #parts: Uint8Array[] = [];
  /** Bytes of the incomplete line. */
  bytes = 0;

  /** Adds a part. Returns the line if that completes it. */
  add(part: Uint8Array): Uint8Array | undefined {
    this.#parts.push(part);
    this.bytes += part.length;
    if (part.at(-1) !== NEWLINE) return undefined;
    const line = concatBytes(this.#parts);
    this.clear();
    return line;
  }

  clear(): void {
    this.#parts = [];
    this.bytes = 0;
  }
}

/** The events that a server sends for one request. */
export class NinepSubscription extends RemoteSubscription {
  readonly #options: NinepSubscriptionOptions;
  /** The position after all that the server has sent. */
  #receivedPosition: Position | undefined;
  /** The end of the stored events when the subscription began, if the server has reported it. */
  #endPosition: Position | undefined;
  /** The retained events that the server has sent. They have no positions, so they come again after a reconnect. */
  readonly #seenRetained = new Set<string>();
  #drained = Promise.withResolvers<void>();
  readonly #released = Promise.withResolvers<void>();
  /**
   * The state of the subscription, which is `"started"` once a server has accepted the request. No event may be missed
   * from then on.
   */
  #state: "starting" | "started" | "released" = "starting";
  /** The current file. After one read has failed, others may still return later events, which are ignored. */
  #file: RemoteFile | undefined;

  constructor(options: NinepSubscriptionOptions) {
    super(options.options);
    this.#options = options;
  }

  /** Reads events, on one connection after another, until the subscription ends. */
  async follow(): Promise<void> {
    while (this.#state !== "released" && await this.#readFromConnection()) this.#options.options.onInterrupted?.();
  }

  /** Opens the file, asks for the events, and reads them. Returns whether to resume on another connection. */
  async #readFromConnection(): Promise<boolean> {
    const { connections, address } = this.#options;
    let connection: NinepConnection | undefined;
    let file: RemoteFile | undefined;
    let isAccepted = false;
    try {
      connection = await connections.get();
      if (this.#state === "released") return false;
      file = await connection.client.open("event.json", "readwrite");
      await this.#sendRequest(file);
      isAccepted = true;
      connections.resetBackoff();
      await this.#readEvents(file);
    } catch (error) {
      const isLost = connections.shouldReconnect(error, connection);
      if (isLost && (this.#state === "starting" || this.#canResume)) return true;
      const isResuming = this.#state === "started" && (isLost || !isAccepted);
      // Report it before closing the file, which may take the server a while.
      this.fail(isResuming ? this.#toResumeError(error) : toBusError(error, address));
    }
    await file?.[Symbol.asyncDispose]();
    return false;
  }

  /**
   * Whether a reconnect misses no event. Without a position, it repeats the request, which misses events with
   * `from: "now"`.
   */
  get #canResume(): boolean {
    const { from = "now", until } = this.#options.options;
    if (this.#receivedPosition !== undefined) return true;
    return from === "retained" ? this.#endPosition !== undefined || until === "now" : from !== "now";
  }

  #toResumeError(error: unknown): unknown {
    const { address } = this.#options;
    const failure = toBusError(error, address);
    if (!(failure instanceof BusError)) return failure;
    const reason = this.#canResume ? failure.message : `${failure.message}, and its bus keeps no events`;
    return new BusError("gap", `cannot resume at ${address}: ${reason}; events may have been missed`, { cause: error });
  }

  /** Requests the first events, or those after the received ones. */
  async #sendRequest(file: RemoteFile): Promise<void> {
    const { filters, address, options: { from = "now", until, includeExpired } } = this.#options;
    const words = [...filters.map(escapeFilter), "payload=base64"];
    words.push(...formatStartWords(this.#receivedPosition === undefined ? from : { after: this.#receivedPosition }));
    if (until !== undefined) words.push(`until=${until === "now" ? until : until.before}`);
    if (this.#endPosition !== undefined) words.push(`end=${this.#endPosition}`);
    if (includeExpired) words.push("expired=include");
    await writeRequest(file, [...words, "tell=position"].join(" "));
    // The server sends the position once no later event can be missed.
    const { position, end } = parseBounds(await readLine(file), address);
    this.#endPosition = end;
    if (position !== undefined) {
      this.#receivedPosition = position;
      this.enqueuePosition(position);
    }
    if (this.#state === "starting") this.#state = "started";
    this.markReady();
  }

  /** Keeps several reads in flight, until the last event or the end of the subscription. */
  async #readEvents(file: RemoteFile): Promise<void> {
    if (this.#state === "released") return;
    const { readsInFlight, options: { from = "now", until } } = this.#options;
    // This period is empty. If it were resumed after its position, it would have the events of the outage.
    if (from === "now" && until === "now") return this.enqueueEnd();
    this.#file = file;
    const buffer = new LineBuffer();
    const reading = Array.from({ length: readsInFlight }, () => this.#readLoop(file, buffer));
    await Promise.race([Promise.all(reading), this.#released.promise]);
  }

  async #readLoop(file: RemoteFile, buffer: LineBuffer): Promise<void> {
    const { address } = this.#options;
    while (file === this.#file) {
      if (this.bufferedBytes > MAX_PREFETCH_BYTES) {
        await this.#drained.promise;
        continue;
      }
      try {
        const data = await file.read();
        if (file === this.#file) this.#receive(data, buffer);
      } catch (error) {
        const failure = toBusError(error, address);
        if (!(failure instanceof UnreadableEventError || failure instanceof GapError)) {
          if (file === this.#file) this.#file = undefined;
          throw error;
        }
        // The server may have dropped the rest of a long event.
        buffer.clear();
        const gap = error instanceof NinepError ? parseGap(error.message, address) : undefined;
        if (file === this.#file) this.#enqueueArrival(failure, gap?.position);
      }
    }
  }

  #receive(data: Uint8Array, buffer: LineBuffer): void {
    const { address, options: { from, until } } = this.#options;
    if (data.length === 0) {
      if (until === undefined || buffer.bytes > 0) throw new BusError("unavailable", `${address} ended the stream`);
      this.#file = undefined;
      return this.enqueueEnd();
    }
    if (buffer.bytes + data.length > MAX_LINE_BYTES) {
      throw new BusError("failed", `${address} sent a line that does not end: it is not a bus of Ollie`);
    }
    const line = buffer.add(data);
    if (line === undefined) return;
    const { event, position } = parseEventRecord(line, address);
    if (position === undefined && from === "retained" && this.#canResume) {
      const key = `${event.id} ${event.time}`;
      if (this.#seenRetained.has(key)) return;
      this.#seenRetained.add(key);
    }
    this.#enqueueArrival(enforcePayloadLimit(address, event), position);
  }

  #enqueueArrival(arrival: EventOrError, position: Position | undefined): void {
    this.#receivedPosition = position ?? this.#receivedPosition;
    this.enqueue(arrival, position, estimateQueuedBytes(arrival));
  }

  protected override onDequeued(): void {
    if (this.bufferedBytes > MAX_PREFETCH_BYTES) return;
    this.#drained.resolve();
    this.#drained = Promise.withResolvers();
  }

  protected override release(): void {
    this.#state = "released";
    this.#file = undefined;
    this.#released.resolve();
    this.#drained.resolve();
    super.release();
    this.#options.release();
  }
}

/** Returns the option of a request that says where the events begin. */
function formatStartWords(from: StartPosition): string[] {
  const quote = (text: string) => /[\s"]/.test(text) ? JSON.stringify(text) : text;
  return from === "now" ? [] : Object.entries(formatStart(from)).map(([name, value]) => `${name}=${quote(`${value}`)}`);
}

/**
 * Writes a request into a file.
 *
 * @throws {BusError} If the server would take it in parts.
 */
async function writeRequest(file: RemoteFile, request: string): Promise<void> {
  const bytes = utf8.encode(request);
  if (bytes.length > file.iounit) {
    throw createPublicError("invalid", `the filters are ${bytes.length} bytes long: this server takes ${file.iounit}`);
  }
  await file.write(bytes);
}

/** Reads the next line, which is short. */
async function readLine(file: RemoteFile): Promise<Uint8Array> {
  const chunks = [];
  do chunks.push(await file.read()); while (chunks.length < MAX_BOUNDS_READS && chunks.at(-1)?.at(-1) !== NEWLINE);
  return concatBytes(chunks);
}
