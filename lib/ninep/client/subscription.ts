/**
 * A subscription at a 9P server: it reads `event.json`, on one connection after another.
 *
 * @module
 */
import type { SubscribeOptions } from "../../bus/bus.ts";
import { BusError, GapError, UnreadableEventError } from "../../bus/errors.ts";
import { withinLimit } from "../../bus/event/payload.ts";
import type { Position, StartPosition } from "../../bus/position/position.ts";
import { formatStart } from "../../bus/subscription/period.ts";
import { RemoteSubscription } from "../../bus/subscription/remote.ts";
import type { Arrival } from "../../bus/subscription/subscription.ts";
import { concatenated } from "../../internal/bytes.ts";
import type { RemoteFile } from "./client.ts";
import { NinepError } from "../protocol/error.ts";
import { parseGap, toBusError } from "../protocol/bus_error.ts";
import type { Connections, NinepConnection } from "./connections.ts";
import { eventIn, parseBounds } from "./record.ts";

/** Maximum bytes of a line from a server. */
const MAX_LINE_BYTES = 256 * 1024 * 1024;
/** Maximum bytes of events that wait for the subscriber. While there are more, the subscription does not read. */
const MAX_AHEAD_BYTES = 1024 * 1024;
/** Maximum number of reads for the line with the position where the events begin. */
const MAX_PIECES = 16;
const NEWLINE = 10;

const utf8 = new TextEncoder();

/** Options of a {@linkcode NinepSubscription}. */
export interface NinepSubscriptionOptions {
  /** The filters, which have been checked. */
  readonly filters: readonly string[];
  /** Options of all subscriptions. */
  readonly options: SubscribeOptions;
  /** Number of reads that wait at the server. */
  readonly reads: number;
  /** The address of the server. */
  readonly address: string;
  /** Connects to the server. */
  readonly connections: Connections;
  /** Is called once, when the subscription ends. */
  readonly release: () => void;
}

/** `event.json`, opened on one connection. */
interface Stream {
  readonly file: RemoteFile;
  /** Whether the server has accepted the request. */
  hasBegun: boolean;
  /** Whether the rest of the file is ignored. After one read has failed, others may still return later events. */
  isOver: boolean;
}

/** The events that a server sends for one request. */
export class NinepSubscription extends RemoteSubscription {
  readonly #options: NinepSubscriptionOptions;
  /** The position after all that the server has sent. */
  #received: Position | undefined;
  /** The end of the stored events when the subscription began, if the server has reported it. */
  #end: Position | undefined;
  /** The retained events that the server has sent. They have no positions, so they come again after a reconnect. */
  readonly #retained = new Set<string>();
  #hasRoom = Promise.withResolvers<void>();
  readonly #ended = Promise.withResolvers<void>();
  #hasBegun = false;
  #isOver = false;
  /** The parts of a line that is longer than a read. */
  #begun: Uint8Array[] = [];
  #begunBytes = 0;

  /** @param options the request and the connections */
  constructor(options: NinepSubscriptionOptions) {
    super(options.options);
    this.#options = options;
  }

  /** Reads events, on one connection after another, until the subscription ends. */
  async follow(): Promise<void> {
    while (!this.#isOver && await this.#followOnce());
  }

  /** Opens the file, asks for the events, and reads them. Returns whether to resume on another connection. */
  async #followOnce(): Promise<boolean> {
    const { connections } = this.#options;
    let connection: NinepConnection | undefined;
    let stream: Stream | undefined;
    try {
      connection = await connections.get();
      if (this.#isOver) return false;
      const file = await connection.client.open("event.json", "readwrite");
      const opened = stream = { file, hasBegun: false, isOver: false };
      await this.#begin(file);
      stream.hasBegun = true;
      connections.worked();
      await this.#readEvents(opened);
    } catch (error) {
      const isLost = connections.isLost(error, connection);
      if (isLost && (!this.#hasBegun || this.#canResume)) return true;
      // Report it before closing the file, which may take the server a while.
      this.fail(this.#failure(error, isLost || stream?.hasBegun !== true));
    }
    await stream?.file[Symbol.asyncDispose]();
    return false;
  }

  /** A subscription without a position repeats its request. From now on, that would miss events. */
  get #canResume(): boolean {
    const { from = "now", until } = this.#options.options;
    if (this.#received !== undefined) return true;
    return from === "retained" ? this.#end !== undefined || until === "now" : from !== "now";
  }

  /** Returns the error to report for a failure that ends the subscription. */
  #failure(error: unknown, isBetweenConnections: boolean): unknown {
    const { address } = this.#options;
    const failure = toBusError(error, address);
    if (!this.#hasBegun || !isBetweenConnections || !(failure instanceof BusError)) return failure;
    const reason = this.#canResume ? failure.message : `${failure.message}, and its bus keeps no events`;
    return new BusError(`cannot resume at ${address}: ${reason}; events may have been missed`, { cause: error });
  }

  /** Requests the first events, or those after the received ones. */
  async #begin(file: RemoteFile): Promise<void> {
    this.#begun = [];
    this.#begunBytes = 0;
    const { filters, address, options: { from = "now", until } } = this.#options;
    const words = [...filters, "payload=base64"];
    words.push(...formatStartWords(this.#received === undefined ? from : { after: this.#received }));
    if (until !== undefined) words.push(`until=${until === "now" ? until : until.before}`);
    if (this.#end !== undefined) words.push(`end=${this.#end}`);
    await ask(file, [...words, "tell=position"].join(" "));
    // The server sends the position once no later event can be missed.
    const { position, end } = parseBounds(await lineOf(file), address);
    this.#end = end;
    if (position !== undefined) {
      this.#received = position;
      this.putPosition(position);
    }
    this.#hasBegun = true;
    this.begun();
  }

  /** Keeps several reads in flight, until the last event or the end of the subscription. */
  async #readEvents(stream: Stream): Promise<void> {
    const { reads, options: { from = "now", until } } = this.#options;
    // This period is empty. If it were resumed after its position, it would have the events of the outage.
    if (from === "now" && until === "now") return this.putEnd();
    const reading = Array.from({ length: reads }, () => this.#readAll(stream));
    // Closing the file rejects the reads that wait, which is not a new failure.
    for (const read of reading) read.catch(() => {});
    await Promise.race([Promise.all(reading), this.#ended.promise]);
  }

  async #readAll(stream: Stream): Promise<void> {
    while (!this.#isOver && !stream.isOver) {
      if (this.aheadBytes > MAX_AHEAD_BYTES) {
        await this.#hasRoom.promise;
        continue;
      }
      try {
        const data = await stream.file.read();
        if (!this.#isOver && !stream.isOver) this.#receive(stream, data);
      } catch (error) {
        const { address } = this.#options;
        const reported = error instanceof NinepError ? parseGap(error.message, address) : undefined;
        const failure = toBusError(error, address);
        if (failure instanceof UnreadableEventError || failure instanceof GapError) {
          // The server may have dropped the rest of a long event.
          this.#begun = [];
          this.#begunBytes = 0;
          if (!stream.isOver) this.#put(failure, reported?.position);
          continue;
        }
        // Set it at once: other reads may still return later events, and those before them would be missing.
        stream.isOver = true;
        throw error;
      }
    }
  }

  #receive(stream: Stream, data: Uint8Array): void {
    const { address } = this.#options;
    if (data.length === 0) {
      if (this.#options.options.until === undefined || this.#begun.length > 0) {
        throw new BusError(`${address} has no more events`);
      }
      stream.isOver = true;
      return this.putEnd();
    }
    this.#begun.push(data);
    this.#begunBytes += data.length;
    if (this.#begunBytes > MAX_LINE_BYTES) {
      throw new BusError(`${address} sent a line that does not end: it is not a bus of Ollie`);
    }
    if (data.at(-1) !== NEWLINE) return;
    const line = concatenated(this.#begun);
    this.#begun = [];
    this.#begunBytes = 0;
    const { event, position } = eventIn(line, address);
    if (position === undefined && this.#options.options.from === "retained" && this.#canResume) {
      const key = `${event.id} ${event.time}`;
      if (this.#retained.has(key)) return;
      this.#retained.add(key);
    }
    this.#put(withinLimit(address, event), position);
  }

  #put(arrival: Arrival, position: Position | undefined): void {
    this.#received = position ?? this.#received;
    this.put(arrival, position);
  }

  protected override taken(): void {
    if (this.aheadBytes > MAX_AHEAD_BYTES) return;
    this.#hasRoom.resolve();
    this.#hasRoom = Promise.withResolvers();
  }

  protected override release(): void {
    this.#isOver = true;
    this.#ended.resolve();
    this.#hasRoom.resolve();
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
async function ask(file: RemoteFile, request: string): Promise<void> {
  const bytes = utf8.encode(request);
  if (bytes.length > file.iounit) {
    throw new BusError(`the filters are ${bytes.length} bytes long: this server takes ${file.iounit}`);
  }
  await file.write(bytes);
}

/** Reads the next line, which is short. */
async function lineOf(file: RemoteFile): Promise<Uint8Array> {
  const pieces = [];
  do pieces.push(await file.read()); while (pieces.length < MAX_PIECES && pieces.at(-1)?.at(-1) !== NEWLINE);
  return concatenated(pieces);
}
