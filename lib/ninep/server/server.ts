/**
 * A server of 9P2000, 9P2000.u and 9P2000.L. It serves a tree of files over any stream of bytes, to any number of
 * connections at once.
 *
 * @module
 */
import { EVICTED, oncePerMinute } from "../../network/accept.ts";
import { createDropLog, type DropLog } from "../../network/drop_log.ts";
import type { ByteStream } from "../../network/input.ts";
import { MemoryBudget, Quota } from "../../runtime/memory_budget.ts";
import type { Timer } from "../../time/clock.ts";
import { ServerEndingError } from "../protocol/error.ts";
import type { Message } from "../protocol/message.ts";
import type { Directory } from "../tree/file.ts";
import { Session } from "./session.ts";

/** Options of a {@linkcode NinepServer}. */
export interface NinepServerOptions {
  /**
   * Maximum bytes of a message that the server agrees to.
   *
   * @default {1_048_576}
   */
  readonly maxMessageBytes?: number;
  /**
   * Maximum number of fids of a connection.
   *
   * @default {16_384}
   */
  readonly maxFids?: number;
  /** Receives each message, and the number of its connection, counted from 1. */
  readonly trace?: (connection: number, direction: "<-" | "->", message: Message) => void;
  /**
   * Receives messages for the operator, such as why the server closed a connection. Each kind comes at most once a
   * minute.
   */
  readonly log?: (message: string) => void;
}

/** Maximum bytes of all long messages that are partly received. */
const MAX_MESSAGE_BYTES = 256 * 1024 * 1024;
/** Maximum bytes that all open files keep for the next reads of their clients. */
const MAX_FILE_BYTES = 512 * 1024 * 1024;
/** Maximum memory of the fids, filters and unanswered requests of all clients, in kilobytes. */
const MAX_HELD_KILOBYTES = 1_000_000;

/** Maximum time for a client's Tversion, in milliseconds. The server then closes the connection. */
const VERSION_TIMEOUT_MS = 10_000;

/**
 * Serves a tree of files.
 *
 * @example
 * ```ts
 * import { MemoryBus } from "../../backends/memory/memory_bus.ts";
 * import { NinepServer } from "./server.ts";
 * import { EventTree } from "../tree/event_tree.ts";
 *
 * await using bus = new MemoryBus();
 * const server = new NinepServer(new EventTree(bus).root);
 * using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
 * listener.accept().then((connection) => server.serve(connection), () => {});
 * await server.close();
 * ```
 */
export class NinepServer {
  readonly #root: Directory;
  readonly #options: NinepServerOptions;
  readonly #sessions = new Set<Session>();
  /** Sessions without a version, the oldest first, and the timers that close them. */
  readonly #silent = new Map<Session, Timer>();
  readonly #messageMemory = new MemoryBudget(MAX_MESSAGE_BYTES);
  readonly #fileMemory = new MemoryBudget(MAX_FILE_BYTES);
  readonly #held = new Quota<Session>({
    max: MAX_HELD_KILOBYTES,
    clients: () => this.#sessions,
    heldBy: ({ kilobytes }) => kilobytes,
    drop: (session) => session.dropAll(),
  });
  readonly #unwritten = { bytes: 0 };
  readonly #log: (kind: string, message: string) => void;
  readonly #logDrop: DropLog;
  #served = 0;

  /**
   * @param root the directory to serve
   * @param options limits, and functions that receive messages
   */
  constructor(root: Directory, options: NinepServerOptions = {}) {
    this.#root = root;
    this.#options = options;
    this.#log = oncePerMinute(options.log ?? (() => {}));
    this.#logDrop = createDropLog(options.log);
  }

  /** Number of connections. */
  get connections(): number {
    return this.#sessions.size;
  }

  /** Number of fids of all connections. */
  get fids(): number {
    let fids = 0;
    for (const session of this.#sessions) fids += session.fids;
    return fids;
  }

  /**
   * Serves one connection until it closes. Nothing that a client does makes this reject.
   *
   * @param stream the connection, which the server closes in the end
   */
  async serve(stream: ByteStream): Promise<void> {
    const { maxMessageBytes = 1024 * 1024, maxFids = 16_384, trace } = this.#options;
    const number = ++this.#served;
    const session = new Session(stream, {
      root: this.#root,
      maxMessageBytes,
      maxFids,
      messageMemory: this.#messageMemory,
      fileMemory: this.#fileMemory,
      held: this.#held,
      unwritten: this.#unwritten,
      trace: trace && ((direction, message) => trace(number, direction, message)),
      onVersion: () => this.#hasSpoken(session),
      onDrop: (reason) => this.#logDrop({ id: number, address: stream.remoteAddr?.hostname }, reason),
      log: (message) => {
        // Messages of one kind differ in their numbers only.
        const kind = message.replace(/\d+/g, "");
        this.#log(kind, `connection ${number}: ${message}`);
      },
    });
    this.#sessions.add(session);
    const timer = setTimeout(() => session.abandon("the client sent no Tversion in time"), VERSION_TIMEOUT_MS);
    this.#silent.set(session, timer);
    try {
      await session.run();
    } finally {
      this.#hasSpoken(session);
      this.#sessions.delete(session);
    }
  }

  /**
   * Closes the oldest connection whose client has not negotiated a version.
   *
   * @returns whether there was one
   */
  evict(): boolean {
    const [oldest] = this.#silent.keys();
    if (oldest === undefined) return false;
    this.#hasSpoken(oldest);
    this.#sessions.delete(oldest);
    oldest.abandon(EVICTED);
    return true;
  }

  #hasSpoken(session: Session): void {
    clearTimeout(this.#silent.get(session));
    this.#silent.delete(session);
  }

  /** Closes every connection. Unanswered requests get an error. */
  async close(): Promise<void> {
    const ending = new ServerEndingError();
    await Promise.all(Array.from(this.#sessions, (session) => session.close(ending)));
  }
}
