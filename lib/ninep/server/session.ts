/**
 * One connection to a 9P server: its fids, its unanswered requests, and the bytes that it has yet to write.
 *
 * The session answers requests in the order in which they came, except those that have to wait. These hold up no
 * others, with one exception: a request that uses the new fid of an unanswered walk waits for the walk, and so do all
 * after it. Replies to requests that arrived in one read leave in one write.
 *
 * @module
 */
import { isTurnOver, yieldToEventLoop } from "../../internal/async/event_loop.ts";
import { waitAtMost } from "../../internal/async/timers.ts";
import { stackOf } from "../../internal/errors.ts";
import type { MemoryBudget, MemoryOwner, Quota } from "../../internal/memory.ts";
import type { ByteStream } from "../../internal/network/input.ts";
import { GAP } from "../protocol/bus_error.ts";
import { decodeMessage } from "../protocol/codec.ts";
import { Errno, NinepError, refusal } from "../protocol/error.ts";
import { FrameReader, FrameWriter } from "../protocol/frames.ts";
import {
  type Dialect,
  type Fields,
  FrameError,
  IOHDRSZ,
  type Message,
  type MessageOf,
  NOFID,
  OEXEC,
  ORCLOSE,
  ORDWR,
  OREAD,
  OTRUNC,
  OWRITE,
  type Qid,
} from "../protocol/message.ts";
import type { Directory, OpenFile, OpenMode, ReadRequest, WriteRequest } from "../tree/file.ts";
import { type Answers, Calls } from "./calls.ts";
import { DirectoryReads, Listings } from "./directory_reads.ts";
import { type Fid, FidTable, fileOf, type Walk } from "./fids.ts";

/** Options of a {@linkcode Session}. */
export interface SessionOptions {
  /** The directory to serve. */
  readonly root: Directory;
  /** Maximum bytes of a message that the session agrees to. */
  readonly maxMessageBytes: number;
  /** Maximum number of fids. */
  readonly maxFids: number;
  /** Limits the bytes of long messages that have not come completely. */
  readonly messageMemory: MemoryBudget;
  /** Limits the bytes that open files keep for the next reads of their clients. */
  readonly fileMemory: MemoryBudget;
  /** Limits the fids, filters and unanswered requests of all clients. */
  readonly held: Pick<Quota<unknown>, "add">;
  /** Bytes of the unfinished writes of all clients. */
  readonly unwritten: { bytes: number };
  /** Receives each message, in both directions. */
  readonly trace?: (direction: "<-" | "->", message: Message) => void;
  /** Called when a version is agreed on: the client speaks 9P. */
  readonly onVersion: () => void;
  /** Receives the reason why the server closed the connection, and internal errors. */
  readonly log: (message: string) => void;
}

/** Minimum bytes of a message that the session agrees to. The longest reply without data takes 217. */
const MIN_MESSAGE_BYTES = 256;
/** Maximum bytes of a message before a length is agreed on. */
const FIRST_MESSAGE_BYTES = 8192;
/** How long a closing server waits for a client that does not read, or a bus that does not answer, in milliseconds. */
const GRACE_MS = 500;
/** Bytes of unfinished writes to files above which the session reads no more requests. */
const MAX_UNWRITTEN_BYTES = 4 * 1024 * 1024;
/** The same for all clients together. Beyond that, each of them may have only {@linkcode MIN_WRITE_BYTES}. */
const MAX_ALL_UNWRITTEN_BYTES = 256 * 1024 * 1024;
/** Maximum bytes of an incomplete message that takes nothing from the shared memory. It fits in the usual buffer. */
const LONG_MESSAGE_BYTES = 64 * 1024;
/**
 * Minimum bytes that an unfinished write counts as. A write of two bytes can publish an event, which takes a directory
 * 0.1 ms.
 */
const MIN_WRITE_BYTES = 64 * 1024;
/** Maximum characters of an error, each of up to three bytes, and the bytes of an Rerror besides them. */
const MAX_ERROR_CHARACTERS = 300;
const RERROR_BYTES = 13;
/** Number of requests that are received together, so that a Tflush comes in time for the request before it. */
const TOGETHER = 16;
/** Bytes of a request above which it may take a millisecond, so that the session looks whether the turn is over. */
const LONG_REQUEST_BYTES = 8 * 1024;

/** One connection. */
export class Session implements Answers, MemoryOwner {
  readonly #stream: ByteStream;
  readonly #options: SessionOptions;
  readonly #frames: FrameReader;
  readonly #fids: FidTable;
  readonly #calls = new Calls(this);
  readonly #listings = new Listings();
  /** The new fids of unanswered walks, by number. Requests for them wait. */
  readonly #walking = new Map<number, PromiseWithResolvers<void>>();
  /** The dialect in use; `undefined` until a version is agreed on. */
  #dialect: Dialect | undefined;
  #iounit = FIRST_MESSAGE_BYTES - IOHDRSZ;
  readonly #output: FrameWriter;
  /** Resolves when the files of all fids that are gone have been closed. */
  #filesClosed: Promise<unknown> = Promise.resolve();
  /** Bytes of unfinished writes to files. */
  #unwrittenBytes = 0;
  #written = Promise.withResolvers<void>();
  /** The answer to new requests, once the server is closing. */
  #closing: NinepError | undefined;
  #ended = false;

  /**
   * @param stream the connection
   * @param options what to serve, and limits
   */
  constructor(stream: ByteStream, options: SessionOptions) {
    this.#stream = stream;
    this.#options = options;
    this.#fids = new FidTable(options.maxFids);
    this.#frames = new FrameReader(stream, FIRST_MESSAGE_BYTES);
    // A client that cannot be written to has gone.
    this.#output = new FrameWriter(stream, () => this.#end());
  }

  /** Number of fids. */
  get fids(): number {
    return this.#fids.size;
  }

  /** Approximate memory of its fids, filters and unanswered requests, in kilobytes. Four requests take one. */
  get kilobytes(): number {
    return this.#fids.kilobytes + Math.ceil(this.#calls.size / 4);
  }

  /** Closes the connection, which holds more than any other. */
  dropAll(): void {
    this.#options.log(
      "closed a connection: the fids, filters and requests of all clients took too much memory, " +
        `and it had the most (${this.kilobytes} KB)`,
    );
    this.#end();
  }

  /** Serves requests until the connection closes. */
  async run(): Promise<void> {
    try {
      while (await this.#frames.fill()) {
        let requests = 0;
        for (let frame; (frame = this.#frames.take()) !== undefined;) {
          const message = decodeMessage(frame, this.#output.dialect);
          const walking = "fid" in message ? this.#walking.get(message.fid) : undefined;
          if (walking !== undefined) await walking.promise;
          this.#receive(message);
          this.#options.held.add(1);
          if (this.#output.room !== undefined) await this.#output.room;
          while (this.#writesTooMuch && !this.#ended) await this.#written.promise;
          const isLong = frame.length > LONG_REQUEST_BYTES;
          if ((++requests % TOGETHER === 0 || isLong) && isTurnOver()) await yieldToEventLoop();
          if (this.#ended) return;
        }
        this.#options.messageMemory.give(this);
        const { size } = this.#frames;
        if (size > LONG_MESSAGE_BYTES) this.#options.messageMemory.take(this, size);
      }
    } catch (error) {
      if (error instanceof FrameError) {
        this.#options.log(`closed a connection: ${error.message}`);
        await waitAtMost(GRACE_MS, this.#output.flushed());
      } else if (!this.#ended && !isDisconnection(error)) {
        // Log the fault instead of throwing it: it must not disturb other clients.
        this.#options.log(`internal error: ${stackOf(error)}`);
      }
    } finally {
      this.#end();
      this.#options.messageMemory.give(this);
      // Unfinished writes continue, and take memory. So the connection counts until they are done.
      while (this.#unwrittenBytes > 0) await this.#written.promise;
      await this.#filesClosed;
    }
  }

  /** Closes the connection, whose client has sent a part of a long message and then nothing for longer than others. */
  drop(): void {
    this.#options.log("closed a connection: its message was incomplete, and so were too many others");
    this.#end();
  }

  /**
   * Closes the session when the server closes.
   *
   * @param error the answer to unanswered requests
   */
  async close(error: NinepError): Promise<void> {
    this.#closing = error;
    await this.#calls.close(error, GRACE_MS);
    await waitAtMost(GRACE_MS, this.#output.flushed());
    this.#end();
    await this.#filesClosed;
  }

  /** Closes the connection at once. */
  abandon(): void {
    this.#end();
  }

  #end(): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#reset();
    this.#wroteSome();
    this.#output.close();
    this.#stream.close();
  }

  /** Cancels all requests and clunks all fids. */
  #reset(): void {
    // First, so that late answers of the files find no request.
    this.#calls.clear();
    for (const fid of this.#walking.keys()) this.#arrived(fid);
    this.#filesClosed = Promise.all([this.#filesClosed, this.#closeFiles(this.#fids.takeAll())]);
  }

  /** Closes the files of fids that are gone. It takes a second to forget a million filters. */
  async #closeFiles(fids: readonly Fid[]): Promise<void> {
    for (const { opened } of fids) {
      if (typeof opened !== "object") continue;
      this.#attempt(() => opened.file.close("hangup"));
      if (isTurnOver()) await yieldToEventLoop();
    }
  }

  /** Runs an action without an answer, and logs its faults. */
  async #attempt(work: () => void | Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      if (!(error instanceof NinepError)) this.#options.log(`internal error: ${stackOf(error)}`);
    }
  }

  /** Sends an answer, and passes it to the trace. */
  send(message: Message): void {
    if (this.#ended) return;
    this.#options.trace?.("->", message);
    this.#output.send(message);
  }

  /** Resolves when the output has room; `undefined` if it has room now. */
  get room(): Promise<void> | undefined {
    return this.#output.room;
  }

  /** Returns the Rerror for an error of a request. Logs it if it is a fault of the server. */
  errorFor(tag: number, error: unknown): Message {
    if (error instanceof NinepError) return this.#rerror(tag, error);
    this.#options.log(`internal error: ${stackOf(error)}`);
    return this.#rerror(tag, new NinepError("Input/output error", Errno.EIO));
  }

  #rerror(tag: number, { message, errno }: NinepError): Message {
    const room = Math.floor((this.#iounit + IOHDRSZ - RERROR_BYTES) / 3);
    // A client parses the JSON of a gap, so it needs all of it.
    const length = message.startsWith(GAP) ? room : Math.min(room, MAX_ERROR_CHARACTERS);
    return { type: "Rerror", tag, ename: message.slice(0, length), errno };
  }

  #receive(message: Message): void {
    this.#options.trace?.("<-", message);
    if (message.type === "Tversion") return this.#version(message);
    const { tag } = message;
    try {
      if (this.#calls.has(tag)) throw new NinepError(`duplicate tag: ${tag} has not been answered`, Errno.EINVAL);
      if (this.#dialect === undefined) throw new NinepError("no version is agreed on: send Tversion", Errno.EINVAL);
      if (this.#closing !== undefined) throw this.#closing;
      this.#dispatch(message, this.#dialect);
    } catch (error) {
      if (error instanceof FrameError) throw error;
      this.send(this.errorFor(tag, error));
    }
  }

  #dispatch(message: Message, dialect: Dialect): void {
    const { tag } = message;
    switch (message.type) {
      case "Tauth":
        throw refusal("authentication");
      case "Tattach":
        return this.send({ type: "Rattach", tag, qid: this.#attach(message) });
      case "Tflush":
        return this.#calls.flush(tag, message.oldtag);
      case "Twalk":
        return this.#walk(message);
      case "Topen":
        return this.#open(message, dialect);
      case "Tcreate":
        this.#fids.get(message.fid);
        throw refusal("permission");
      case "Tread":
        return this.#read(message);
      case "Twrite":
        return this.#writeFile(message);
      case "Tclunk":
        return this.#clunk(message);
      case "Tremove":
        this.#fids.get(message.fid);
        this.#attempt(() => this.#forgetFid(message.fid));
        throw refusal("notPermitted");
      case "Tstat":
        return this.send({ type: "Rstat", tag, stat: fileOf(this.#fids.get(message.fid)).stat });
      case "Twstat":
        this.#fids.get(message.fid);
        if (!isHarmless(message.stat)) throw refusal("wstat");
        return this.send({ type: "Rwstat", tag });
      default:
        throw new FrameError(`a client sent ${message.type}, which is for servers`);
    }
  }

  /** Resets the session: version(5). */
  #version({ tag, msize, version }: MessageOf<"Tversion">): void {
    this.#reset();
    const agreed = Math.min(msize, this.#options.maxMessageBytes);
    const dialect = agreeOn(version);
    this.#dialect = msize < MIN_MESSAGE_BYTES ? undefined : dialect;
    // A client parses an Rerror in the dialect that it offered, also before a version is agreed on.
    this.#output.dialect = dialect ?? "9P2000";
    if (msize < MIN_MESSAGE_BYTES) {
      const reason = `msize ${msize} is too small: it must be at least ${MIN_MESSAGE_BYTES}`;
      this.send(this.#rerror(tag, new NinepError(reason, Errno.EINVAL)));
    } else {
      this.send({ type: "Rversion", tag, msize: agreed, version: dialect ?? "unknown" });
    }
    if (this.#dialect === undefined) return;
    this.#options.onVersion();
    this.#iounit = agreed - IOHDRSZ;
    this.#frames.maxFrameBytes = agreed;
  }

  #attach({ fid, afid, aname }: MessageOf<"Tattach">): Qid {
    if (afid !== NOFID) throw refusal("authentication");
    if (aname !== "" && aname !== "/") throw refusal("missing");
    this.#fids.attach(fid, this.#options.root);
    return this.#options.root.stat.qid;
  }

  #walk({ tag, fid, newfid, wname }: MessageOf<"Twalk">): void {
    const walk = this.#fids.walk(fid, newfid, wname);
    if (!(walk instanceof Promise)) return this.send(this.#arrive(tag, walk));
    this.#arrived(newfid);
    this.#walking.set(newfid, Promise.withResolvers());
    this.#calls.addPromise(tag, walk, (walk) => this.#arrive(tag, walk), () => this.#arrived(newfid));
  }

  /** Ends a walk, and returns its answer. */
  #arrive(tag: number, walk: Walk): Message {
    this.#fids.arrive(walk);
    return { type: "Rwalk", tag, wqid: walk.qids };
  }

  /** Lets the requests that wait for a fid go on. */
  #arrived(fid: number): void {
    this.#walking.get(fid)?.resolve();
    this.#walking.delete(fid);
  }

  #open({ tag, fid: number, mode }: MessageOf<"Topen">, dialect: Dialect): void {
    const fid = this.#fids.get(number);
    if (fid.opened !== undefined) throw new NinepError("the fid is open already", Errno.EBADF);
    const access = mode & 3;
    const node = fileOf(fid);
    const how: OpenMode = {
      read: access !== OWRITE,
      write: access === OWRITE || access === ORDWR,
      dialect,
      copied: fid.copied,
      iounit: this.#iounit,
      memory: this.#options.fileMemory,
    };
    const answer = (): Message => ({ type: "Ropen", tag, qid: node.stat.qid, iounit: this.#iounit });
    if ("entries" in node) {
      if (access !== OREAD || (mode & OTRUNC) !== 0) throw refusal("isDirectory");
      if ((mode & ORCLOSE) !== 0) throw refusal("permission");
      fid.opened = { file: new DirectoryReads(node, how, this.#listings), how };
      return this.send(answer());
    }
    const truncates = (mode & OTRUNC) !== 0 && (node.stat.mode & 0o222) === 0;
    if (access === OEXEC || truncates || (mode & ORCLOSE) !== 0) throw refusal("permission");
    const file = node.open(how);
    if (!(file instanceof Promise)) {
      fid.opened = { file, how };
      return this.send(answer());
    }
    fid.opened = "opening";
    this.#calls.addPromise(tag, this.#finishOpening(fid, number, file, how), answer);
  }

  async #finishOpening(fid: Fid, number: number, opening: Promise<OpenFile>, how: OpenMode): Promise<void> {
    try {
      const file = await opening;
      fid.opened = { file, how };
      if (this.#fids.has(number, fid)) return;
      // The client has clunked the fid in the meantime.
      await file.close("hangup");
    } catch (error) {
      fid.opened = undefined;
      throw error;
    }
    throw refusal("badFid");
  }

  #read({ tag, fid: number, offset, count }: MessageOf<"Tread">): void {
    const { opened } = this.#fids.get(number);
    const most = Math.min(count, this.#iounit);
    if (typeof opened !== "object" || !opened.how.read) throw refusal("notOpen");
    const call = this.#calls.addRead(tag, { offset, count: most, file: opened.file });
    this.#ask(call, () => opened.file.read(call));
  }

  #writeFile({ tag, fid: number, offset, data }: MessageOf<"Twrite">): void {
    const { opened } = this.#fids.get(number);
    if (typeof opened !== "object") throw refusal("notOpen");
    if (!opened.how.write) throw refusal(opened.file instanceof DirectoryReads ? "isDirectory" : "notOpen");
    const answerWith = this.#calls.add(tag);
    const { length } = data;
    const bytes = Math.max(length, MIN_WRITE_BYTES);
    const { unwritten } = this.#options;
    this.#unwrittenBytes += bytes;
    unwritten.bytes += bytes;
    const settle = (answer: Message) => {
      this.#unwrittenBytes -= bytes;
      unwritten.bytes -= bytes;
      this.#wroteSome();
      answerWith(answer);
    };
    const request: WriteRequest = {
      offset,
      data,
      done: () => settle({ type: "Rwrite", tag, count: length }),
      fail: (error) => settle(this.errorFor(tag, error)),
    };
    this.#ask(request, () => opened.file.write(request));
    // The request may have had thousands of filters.
    this.#options.held.add(opened.file.kilobytes ?? 0);
  }

  /** Whether the client has so many unfinished writes that the session reads no more requests. */
  get #writesTooMuch(): boolean {
    const isFull = this.#options.unwritten.bytes > MAX_ALL_UNWRITTEN_BYTES;
    return this.#unwrittenBytes > (isFull ? MIN_WRITE_BYTES : MAX_UNWRITTEN_BYTES);
  }

  #wroteSome(): void {
    this.#written.resolve();
    this.#written = Promise.withResolvers();
  }

  /** Passes a request to a file, which may also throw. */
  #ask(request: ReadRequest | WriteRequest, ask: () => void): void {
    try {
      ask();
    } catch (error) {
      request.fail(error);
    }
  }

  #clunk({ tag, fid }: MessageOf<"Tclunk">): void {
    const closing = this.#forgetFid(fid);
    if (closing === undefined) return this.send({ type: "Rclunk", tag });
    this.#calls.addPromise(tag, closing, () => ({ type: "Rclunk", tag }));
  }

  /** Forgets a fid. Returns a promise if its file takes time to close. */
  #forgetFid(number: number): Promise<void> | undefined {
    const { opened } = this.#fids.take(number);
    if (typeof opened !== "object") return undefined;
    return opened.file.close("clunk") ?? undefined;
  }
}

/** Chooses the dialect that both sides speak: version(5). */
function agreeOn(version: string): Dialect | undefined {
  if (version === "9P2000.u") return version;
  const [, number] = /^9P(\d+)(?:\.|$)/.exec(version) ?? [];
  return Number(number) >= 2000 ? "9P2000" : undefined;
}

/** Whether a Twstat sets only a length of 0 and times, as a mount does for a truncating open and for an fsync. */
function isHarmless(stat: Fields<"Twstat">["stat"]): boolean {
  const { type, dev, qid, mode, length, name, uid, gid, muid, extension = "", n_uid, n_gid, n_muid } = stat;
  const untouched32 = 0xffff_ffff;
  const untouched64 = 0xffff_ffff_ffff_ffffn;
  return (length === 0n || length === untouched64) && type === 0xffff &&
    qid.type === 0xff && qid.version === untouched32 && qid.path === untouched64 &&
    [dev, mode, n_uid ?? untouched32, n_gid ?? untouched32, n_muid ?? untouched32].every((n) => n === untouched32) &&
    [name, uid, gid, muid, extension].every((text) => text === "");
}

function isDisconnection(error: unknown): boolean {
  return error instanceof Deno.errors.ConnectionReset || error instanceof Deno.errors.BrokenPipe ||
    error instanceof Deno.errors.BadResource || error instanceof Deno.errors.Interrupted ||
    error instanceof Deno.errors.ConnectionAborted || error instanceof Deno.errors.TimedOut;
}
