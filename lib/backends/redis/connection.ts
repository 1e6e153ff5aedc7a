/**
 * One connection to a Redis server. It sends commands without waiting for the replies to earlier ones, which come in
 * the same order.
 *
 * @module
 */
import { Queue } from "../../internal/async/queue.ts";
import { BusError } from "../../bus/errors.ts";
import type { RedisAddress } from "./address.ts";
import { connectReason, isTransient, replyReason } from "./error_reason.ts";
import { type Argument, CommandBuffer, itemsOf, RedisError, type Reply, ReplyParser, textOf } from "./resp.ts";

/** Maximum time for connecting, in milliseconds. */
const CONNECT_MS = 5000;
/**
 * Time without any reply after which a connection with unanswered commands counts as lost, in milliseconds. It may take
 * twice as long.
 */
const SILENCE_MS = 5000;
/** Size of the buffer that replies are read into, in bytes. */
const CHUNK_BYTES = 64 * 1024;
/**
 * Minimum length of commands that count as long, in bytes. Those that are sent together count as one. The server may
 * need some time to receive them before it can answer.
 */
const LONG_BYTES = 64 * 1024;
/** The oldest release that records the newest removed event of a stream. */
const OLDEST_VERSION = 7;

/** The connection is lost, or the server is not ready. The caller tries again with another connection. */
export class ConnectionLostError extends Error {
  /** `"ConnectionLostError"`. */
  override name = "ConnectionLostError";
}

/** Another server of the cluster has the key. */
export class MovedError extends ConnectionLostError {
  /** `"MovedError"`. */
  override name = "MovedError";
  /** The other server, as `HOST:PORT`. The host is empty if both servers have the same one. */
  readonly server: string;

  /** @param message the reply of the server, as `MOVED SLOT HOST:PORT` */
  constructor(message: string) {
    const [, , server = ""] = message.split(" ");
    super(`the cluster has the key at ${server}`);
    this.server = server;
  }
}

interface Waiting {
  resolve(reply: Reply): void;
  reject(error: unknown): void;
}

/** A connection. */
export class RedisConnection {
  readonly #socket: Deno.Conn;
  readonly #address: RedisAddress;
  readonly #commands = new CommandBuffer();
  readonly #waiting = new Queue<Waiting>();
  #isSending = false;
  #heard = true;
  #watch: ReturnType<typeof setInterval> | undefined;
  #lost: ConnectionLostError | undefined;
  readonly #losing = Promise.withResolvers<never>();
  /** Whether the server was a primary one when the connection was made. */
  isPrimary = false;
  /**
   * Receives all that the server sends, in order. Returns whether it was a message of a channel: such a message is no
   * reply.
   */
  onReceive: ((received: Reply) => boolean) | undefined;

  private constructor(socket: Deno.Conn, address: RedisAddress) {
    this.#socket = socket;
    this.#address = address;
    this.lost.catch(() => {});
    this.#read();
  }

  /**
   * Connects and logs in.
   *
   * @param address the server, and the login
   * @throws {ConnectionLostError} If the server cannot be reached, or is not ready.
   * @throws {BusError} If it refuses the login, or is too old.
   */
  static async open(address: RedisAddress): Promise<RedisConnection> {
    const { hostname, port, tls, login, database, shown } = address;
    const { promise: late, reject } = Promise.withResolvers<never>();
    const timer = setTimeout(() => reject(new ConnectionLostError("it does not answer")), CONNECT_MS);
    let connection: RedisConnection | undefined;
    const connecting = tls ? Deno.connectTls({ hostname, port }) : Deno.connect({ hostname, port });
    try {
      const socket = await Promise.race([connecting, late]);
      if ("setNoDelay" in socket) socket.setNoDelay();
      connection = new RedisConnection(socket, address);
      const greeting = [
        "HELLO",
        2,
        ...login === undefined ? [] : ["AUTH", login.user, login.password],
        "SETNAME",
        "ollie",
      ];
      const server = await Promise.race([connection.send(greeting), late]);
      // Names and values in turn: server, version, proto, id, mode, role, modules.
      const [, , , version, , , , , , , , role] = itemsOf(server).map(textOf);
      connection.isPrimary = role === "master";
      if (parseInt(version) < OLDEST_VERSION) {
        throw new BusError(`cannot use ${shown}: it is Redis ${version}; use Redis 7 or later, or Valkey`);
      }
      if (database !== 0) await Promise.race([connection.send(["SELECT", database]), late]);
      return connection;
    } catch (error) {
      connection?.close();
      if (connection === undefined) connecting.then((socket) => socket.close(), () => {});
      if (error instanceof BusError || error instanceof ConnectionLostError) throw error;
      if (error instanceof Deno.errors.NotCapable) {
        throw new BusError(`cannot connect to ${shown}: Deno does not allow it; it takes --allow-net`, {
          cause: error,
        });
      }
      throw new ConnectionLostError(connectReason(error), { cause: error });
    } finally {
      clearTimeout(timer);
    }
  }

  /** Rejects with a {@linkcode ConnectionLostError} when the connection is lost. */
  get lost(): Promise<never> {
    return this.#losing.promise;
  }

  /**
   * Sends a command.
   *
   * @param command its name and arguments
   * @returns the reply, if it is not an error
   * @throws {ConnectionLostError} If the connection is lost before the reply has come, or the server is not ready.
   * @throws {BusError} If the server refuses the command.
   */
  send(command: readonly Argument[]): Promise<Reply> {
    if (this.#lost !== undefined) return Promise.reject(this.#lost);
    this.#commands.add(command);
    if (!this.#isSending) {
      this.#isSending = true;
      queueMicrotask(() => this.#sendAll());
    }
    if (this.#watch === undefined) {
      this.#heard = true;
      this.#watch = setInterval(() => this.#look(), SILENCE_MS);
    }
    return new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }));
  }

  /** Closes the connection. Commands without a reply fail. */
  close(): void {
    this.#lose(new ConnectionLostError("the connection was closed"));
  }

  async #sendAll(): Promise<void> {
    try {
      while (this.#commands.length > 0) {
        const bytes = this.#commands.take();
        for (let sent = 0; sent < bytes.length;) {
          sent += await this.#socket.write(bytes.subarray(sent));
          // Short commands show nothing: the system also accepts them for a server that cannot be reached any more.
          if (bytes.length > LONG_BYTES) this.#heard = true;
        }
      }
      this.#isSending = false;
    } catch (error) {
      this.#lose(new ConnectionLostError(connectReason(error), { cause: error }));
    }
  }

  async #read(): Promise<void> {
    const parser = new ReplyParser((reply) => this.#receive(reply));
    const buffer = new Uint8Array(CHUNK_BYTES);
    try {
      for (let count; (count = await this.#socket.read(buffer)) !== null;) {
        this.#heard = true;
        parser.read(buffer.slice(0, count));
      }
      this.#lose(new ConnectionLostError("it has closed the connection"));
    } catch (error) {
      this.#lose(new ConnectionLostError(connectReason(error), { cause: error }));
    }
  }

  #receive(reply: Reply): void {
    if (this.onReceive?.(reply)) return;
    const waiting = this.#waiting.shift();
    if (this.#waiting.size === 0) {
      clearInterval(this.#watch);
      this.#watch = undefined;
    }
    if (!(reply instanceof RedisError)) waiting?.resolve(reply);
    else if (reply.code === "MOVED") waiting?.reject(new MovedError(reply.message));
    else if (isTransient(reply)) waiting?.reject(new ConnectionLostError(reply.message));
    else waiting?.reject(new BusError(`${this.#address.shown} ${replyReason(reply, this.#address)}`, { cause: reply }));
  }

  #look(): void {
    if (!this.#heard) this.#lose(new ConnectionLostError("it does not answer"));
    this.#heard = false;
  }

  #lose(error: ConnectionLostError): void {
    if (this.#lost !== undefined) return;
    this.#lost = error;
    this.#losing.reject(error);
    clearInterval(this.#watch);
    try {
      this.#socket.close();
    } catch {
      // The socket is closed already.
    }
    for (let waiting; (waiting = this.#waiting.shift()) !== undefined;) waiting.reject(error);
  }
}
