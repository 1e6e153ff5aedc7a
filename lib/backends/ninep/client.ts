/**
 * A 9P2000 client. It opens, reads and writes files of a server, with any number of requests at once.
 *
 * @module
 */
import { BusError } from "../../platform/errors/bus_error.ts";
import type { ByteStream } from "../../platform/network/byte_stream.ts";
import { NO_RESPONSE_REASON, RESPONSE_TIMEOUT_MS } from "../../platform/network/response_timeout.ts";
import { realTime, type Timer } from "../../platform/time/clock.ts";
import {
  ConnectionLostError,
  connectToServer,
  formatNinepAddress,
  type NinepAddress,
  parseNinepAddress,
} from "../../protocols/ninep/address.ts";
import { decodeMessage, decodeStats } from "../../protocols/ninep/codec.ts";
import { CODES_ANAME, createStandardError, NinepError, parseRerror } from "../../protocols/ninep/error.ts";
import { FrameReader, FrameWriter } from "../../protocols/ninep/frames.ts";
import {
  type Fields,
  FrameError,
  IOHDRSZ,
  MAXWELEM,
  type Message,
  type MessageName,
  NOFID,
  NOTAG,
  ORDWR,
  OREAD,
  OTRUNC,
  OWRITE,
  type Stat,
  type TypedMessage,
} from "../../protocols/ninep/message.ts";

/** The mode in which to open a file. `"overwrite"` empties it first. */
export type FileAccessMode = "read" | "write" | "overwrite" | "readwrite";

type RequestName = Extract<MessageName, `T${string}`>;
type ReplyTo<Name extends RequestName> = Name extends `T${infer Rest}` ? TypedMessage<Extract<MessageName, `R${Rest}`>>
  : never;

/** A request that waits for its reply. */
interface PendingRequest {
  readonly resolve: (reply: Message) => void;
  readonly reject: (error: unknown) => void;
  /** Whether a Tflush is in flight. The tag is in use until it is answered. */
  isFlushing: boolean;
}

/** Interval between liveness checks, in milliseconds. */
const HEARTBEAT_INTERVAL_MS = 10_000;
/** Number of consecutive liveness checks without a byte from the server after which the connection is lost. */
const MAX_MISSED_HEARTBEATS = 3;

const MAX_MESSAGE_BYTES = 1024 * 1024;
const ROOT_FID = 0;
const RESERVED_TAGS = 4096;
const MODES: Readonly<Record<FileAccessMode, number>> = {
  read: OREAD,
  write: OWRITE,
  overwrite: OWRITE | OTRUNC,
  readwrite: ORDWR,
};

/**
 * A connection to a server.
 *
 * The client speaks plain 9P2000, as every server does. This also shows Ollie's own server that the client is not a
 * mount.
 */
export class NinepClient implements AsyncDisposable {
  readonly #stream: ByteStream;
  readonly #serverAddress: string;
  readonly #frames: FrameReader;
  readonly #output: FrameWriter;
  readonly #pending = new Map<number, PendingRequest>();
  #iounit = MAX_MESSAGE_BYTES - IOHDRSZ;
  #nextTag = 0;
  #nextFid = ROOT_FID + 1;
  #closeError: BusError | undefined;
  #reading: Promise<void> | undefined;
  /** Whether the server has sent anything since the last liveness check. */
  #hasReceivedData = false;
  #heartbeatTimer: Timer | undefined;
  readonly #signal: AbortSignal | undefined;
  readonly #abort = () => this.#close(undefined, "closed");

  private constructor(stream: ByteStream, serverAddress: string, signal: AbortSignal | undefined) {
    this.#stream = stream;
    this.#serverAddress = serverAddress;
    this.#signal = signal;
    this.#frames = new FrameReader(stream, MAX_MESSAGE_BYTES);
    this.#output = new FrameWriter(stream, (error) => this.#closeAsLost(error));
  }

  /**
   * Connects, and attaches to the root of the server.
   *
   * @param address `unix:PATH` or `tcp:HOST:PORT`
   * @param signal closes the connection when aborted, also before the server has answered
   * @param timeoutMs maximum time for the server to answer, in milliseconds
   * @throws {ConnectionLostError} If no server answers, or it closes the connection.
   * @throws {BusError} If the server does not speak 9P2000.
   *
   * @example
   * ```ts
   * import { NinepClient } from "./client.ts";
   *
   * async function printEvents(filter: string): Promise<void> {
   *   await using client = await NinepClient.connect("unix:/run/ollie");
   *   const event = await client.open("event", "readwrite");
   *   await event.write(new TextEncoder().encode(filter));
   *   for (;;) console.log(new TextDecoder().decode(await event.read()));
   * }
   * ```
   */
  static async connect(
    address: string | NinepAddress,
    signal?: AbortSignal,
    timeoutMs = RESPONSE_TIMEOUT_MS,
  ): Promise<NinepClient> {
    const parsed = typeof address === "string" ? parseNinepAddress(address) : address;
    const client = new NinepClient(await connectToServer(parsed), formatNinepAddress(parsed), signal);
    client.#reading = client.#readReplies();
    if (signal?.aborted) client.#close(undefined, "closed");
    else signal?.addEventListener("abort", client.#abort);
    const timer = realTime.setTimeout(() => client.#closeAsLost(NO_RESPONSE_REASON), timeoutMs);
    try {
      const { msize, version } = await client.#call("Tversion", { msize: MAX_MESSAGE_BYTES, version: "9P2000" });
      if (version !== "9P2000") {
        throw new BusError(
          "unsupported",
          `${client.#serverAddress} does not speak 9P2000, but ${JSON.stringify(version)}`,
        );
      }
      if (msize > MAX_MESSAGE_BYTES || msize <= IOHDRSZ) {
        throw new BusError(
          "failed",
          `${client.#serverAddress} answered with messages of ${msize} bytes, ` +
            `which is not between ${IOHDRSZ + 1} and ${MAX_MESSAGE_BYTES}`,
        );
      }
      client.#iounit = msize - IOHDRSZ;
      const attach = (aname: string) => client.#call("Tattach", { fid: ROOT_FID, afid: NOFID, uname: "ollie", aname });
      // Fall back to the default tree: only Ollie's server knows this aname.
      await attach(CODES_ANAME).catch((error) => error instanceof NinepError ? attach("") : Promise.reject(error));
      return client;
    } catch (error) {
      await client[Symbol.asyncDispose]();
      throw error;
    } finally {
      realTime.clearTimeout(timer);
    }
  }

  /**
   * Closes the connection once the server does not answer any more. A broken network reports nothing, so a read would
   * wait for ever. The server must answer a request while others wait, as Ollie's does.
   *
   * @param intervalMs a third of the time after which a silent server is lost, in milliseconds
   */
  startHeartbeat(intervalMs = HEARTBEAT_INTERVAL_MS): void {
    if (this.#closeError !== undefined) return;
    let missedHeartbeats = 0;
    this.#heartbeatTimer = realTime.setInterval(() => {
      missedHeartbeats = this.#hasReceivedData ? 0 : missedHeartbeats + 1;
      this.#hasReceivedData = false;
      if (missedHeartbeats === MAX_MISSED_HEARTBEATS) this.#closeAsLost(NO_RESPONSE_REASON);
      else if (missedHeartbeats === 1) this.#call("Tstat", { fid: ROOT_FID }).catch(() => {});
    }, intervalMs);
  }

  /**
   * Opens a file.
   *
   * @param path a path from the root, with `/` between names
   * @throws {NinepError} If the server refuses.
   */
  async open(path: string, mode: FileAccessMode): Promise<RemoteFile> {
    const fid = await this.#walk(path);
    try {
      const { iounit } = await this.#call("Topen", { fid, mode: MODES[mode] });
      const limit = iounit === 0 ? this.#iounit : Math.min(iounit, this.#iounit);
      return new RemoteFile(limit, (type, fields, signal) =>
        // The fid and the others are all fields of the request, which TypeScript cannot infer for a generic type.
        this.#call(type, { fid, ...fields } as unknown as Fields<typeof type>, signal));
    } catch (error) {
      await this.#clunk(fid);
      throw error;
    }
  }

  /**
   * Returns the attributes of a file.
   *
   * @param path a path from the root
   * @throws {NinepError} If the server refuses.
   */
  async stat(path: string): Promise<Stat> {
    const fid = await this.#walk(path);
    try {
      return (await this.#call("Tstat", { fid })).stat;
    } finally {
      await this.#clunk(fid);
    }
  }

  /**
   * Returns the attributes of the files in a directory.
   *
   * @param path a path from the root
   * @throws {NinepError} If the server refuses.
   */
  async list(path: string): Promise<Stat[]> {
    const directory = await this.open(path, "read");
    try {
      const stats: Stat[] = [];
      for (let offset = 0n;;) {
        const data = await directory.read({ offset });
        if (data.length === 0) return stats;
        stats.push(...decodeStats(data, "9P2000"));
        offset += BigInt(data.length);
      }
    } finally {
      await directory[Symbol.asyncDispose]();
    }
  }

  /** Whether the connection has closed. Every request then fails. */
  get isClosed(): boolean {
    return this.#closeError !== undefined;
  }

  /** Closes the connection. Unanswered requests reject. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#close(undefined, "closed");
    await this.#reading;
  }

  async #walk(path: string): Promise<number> {
    const names = path.split("/").filter((name) => name !== "" && name !== ".");
    const newfid = this.#nextFid++;
    let fid = ROOT_FID;
    do {
      const wname = names.splice(0, MAXWELEM);
      try {
        const { wqid } = await this.#call("Twalk", { fid, newfid, wname });
        if (wqid.length < wname.length) throw createStandardError("missing");
      } catch (error) {
        if (fid === newfid) await this.#clunk(fid);
        throw error;
      }
      fid = newfid;
    } while (names.length > 0);
    return newfid;
  }

  /** Clunks a fid, unless the connection has closed, which clunks all. */
  async #clunk(fid: number): Promise<void> {
    await this.#call("Tclunk", { fid }).catch(() => {});
  }

  /**
   * Sends a request.
   *
   * @param signal cancels the request at the server. The promise then rejects with the signal's reason, unless the
   * server has answered first
   */
  async #call<Name extends RequestName>(
    type: Name,
    fields: Fields<Name>,
    signal?: AbortSignal,
  ): Promise<ReplyTo<Name>> {
    signal?.throwIfAborted();
    const tag = type === "Tversion" ? NOTAG : this.#allocateTag(type);
    const abort = () => this.#flush(tag, signal?.reason);
    // A type and its fields make a message, which TypeScript cannot infer for a generic type.
    const replied = this.#send(tag, { type, tag, ...fields } as TypedMessage<Name> & Message);
    signal?.addEventListener("abort", abort);
    try {
      const reply = await replied;
      if (reply.type === "Rerror") throw parseRerror(reply.ename, reply.errno);
      if (reply.type !== `R${type.slice(1)}`) throw this.#close(`it answered ${type} with ${reply.type}`);
      // The line before has checked the type.
      return reply as ReplyTo<Name>;
    } finally {
      signal?.removeEventListener("abort", abort);
    }
  }

  // deno-lint-ignore require-await -- so that what it throws is a rejection
  async #send(tag: number, message: Message): Promise<Message> {
    if (this.#closeError !== undefined) throw this.#closeError;
    // Send it first: this throws if a name is too long, and then no reply will come.
    this.#output.send(message);
    const { promise, resolve, reject } = Promise.withResolvers<Message>();
    this.#pending.set(tag, { resolve, reject, isFlushing: false });
    return promise;
  }

  /** Cancels a request at the server. An answer that comes before Rflush counts. */
  async #flush(tag: number, reason: unknown): Promise<void> {
    const pending = this.#pending.get(tag);
    if (pending === undefined || pending.isFlushing) return;
    pending.isFlushing = true;
    try {
      await this.#call("Tflush", { oldtag: tag });
    } catch {
      // The connection has closed, and the request has rejected.
      return;
    }
    this.#pending.delete(tag);
    pending.reject(reason);
  }

  #allocateTag(type: RequestName): number {
    // Reserve tags for Tflush and Tclunk, which free other tags.
    const limit = type === "Tflush" || type === "Tclunk" ? NOTAG : NOTAG - RESERVED_TAGS;
    if (this.#pending.size >= limit) {
      throw new BusError(
        "overloaded",
        `too many requests: ${limit} wait for ${this.#serverAddress}; send more when it has answered`,
      );
    }
    for (;;) {
      const tag = this.#nextTag;
      this.#nextTag = (tag + 1) % NOTAG;
      if (!this.#pending.has(tag)) return tag;
    }
  }

  async #readReplies(): Promise<void> {
    try {
      while (await this.#frames.fill()) {
        this.#hasReceivedData = true;
        for (let frame; (frame = this.#frames.take()) !== undefined;) this.#receive(decodeMessage(frame, "9P2000"));
      }
      this.#closeAsLost("it hung up");
    } catch (error) {
      if (error instanceof FrameError) this.#close(error);
      else this.#closeAsLost(error);
    }
  }

  #receive(message: Message): void {
    const pending = this.#pending.get(message.tag);
    if (pending === undefined) {
      this.#close(`it sent ${message.type} without a request`);
      return;
    }
    if (!pending.isFlushing) this.#pending.delete(message.tag);
    // Copy the data: the next frame overwrites the read buffer.
    pending.resolve(message.type === "Rread" ? { ...message, data: message.data.slice() } : message);
  }

  /** Closes a connection that was lost. Another attempt may succeed. */
  #closeAsLost(cause: unknown): void {
    this.#close(cause, "unavailable");
  }

  /** Closes the connection, and returns the error with which unanswered and later requests reject. */
  #close(cause: unknown, code: "closed" | "unavailable" | "failed" = "failed"): BusError {
    if (this.#closeError !== undefined) return this.#closeError;
    const description = code === "closed" ? "was closed" : `ended: ${cause instanceof Error ? cause.message : cause}`;
    const message = `the connection to ${this.#serverAddress} ${description}`;
    this.#closeError = code === "unavailable"
      ? new ConnectionLostError(message, { cause })
      : new BusError(code, message, { cause });
    for (const { reject } of this.#pending.values()) reject(this.#closeError);
    this.#pending.clear();
    realTime.clearInterval(this.#heartbeatTimer);
    // The signal may outlive many connections.
    this.#signal?.removeEventListener("abort", this.#abort);
    this.#stream.close();
    return this.#closeError;
  }
}

/** Options of {@linkcode RemoteFile.read}. */
export interface RemoteReadOptions {
  /**
   * Where to read. A stream ignores it.
   *
   * @default {0n}
   */
  readonly offset?: bigint;
  /**
   * Maximum bytes to read.
   *
   * @default the `iounit` of the file
   */
  readonly count?: number;
  /**
   * Cancels the read at the server. The promise then rejects with the signal's reason, unless the server has answered
   * first.
   */
  readonly signal?: AbortSignal;
}

/** Sends a request about the fid of a {@linkcode RemoteFile}. */
type FidCall = <Name extends "Tread" | "Twrite" | "Tclunk">(
  type: Name,
  fields: Omit<Fields<Name>, "fid">,
  signal?: AbortSignal,
) => Promise<ReplyTo<Name>>;

/** An open file of a server. Disposing of it clunks its fid, and reads that wait reject. */
export class RemoteFile implements AsyncDisposable {
  /** Maximum bytes of one read or write. */
  readonly iounit: number;
  readonly #call: FidCall;

  /** @param call sends a request about the file */
  constructor(iounit: number, call: FidCall) {
    this.iounit = iounit;
    this.#call = call;
  }

  /**
   * Sends one read.
   *
   * @returns the bytes; none at the end of the file
   * @throws {NinepError} If the server refuses.
   */
  async read({ offset = 0n, count = this.iounit, signal }: RemoteReadOptions = {}): Promise<Uint8Array> {
    const limit = Math.min(count, this.iounit);
    const { data } = await this.#call("Tread", { offset, count: limit }, signal);
    if (data.length > limit) {
      throw new BusError("failed", `the server sent ${data.length} bytes in answer to a read of ${limit}`);
    }
    return data;
  }

  /**
   * Writes all bytes, in as many writes as that takes.
   *
   * @throws {NinepError} If the server refuses.
   */
  async write(data: Uint8Array, offset = 0n): Promise<void> {
    let written = 0;
    do {
      const chunk = data.subarray(written, written + this.iounit);
      const { count } = await this.#call("Twrite", { offset: offset + BigInt(written), data: chunk });
      if (count > chunk.length || (count === 0 && chunk.length > 0)) {
        throw new BusError("failed", `the server reported a write of ${count} bytes where ${chunk.length} were sent`);
      }
      written += count;
    } while (written < data.length);
  }

  /**
   * Clunks the file.
   *
   * @throws {NinepError} If the server could not commit the last write.
   */
  async close(): Promise<void> {
    await this.#call("Tclunk", {});
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close().catch(() => {});
  }
}
