/**
 * Transcripts: conversations with a 9P server as plain text, one message a line, run against a real socket.
 *
 * | line begins with | meaning |
 * | --- | --- |
 * | `T` | the client sends this message; consecutive ones are sent in one write |
 * | `R` | the server's next reply; `...` matches any text |
 * | `nothing` | the server sends no reply now |
 * | `publish TOPIC PAYLOAD` | another publisher adds an event to the bus |
 * | `send HEX` | the client sends these bytes |
 * | `closed` | the server closes the connection |
 * | `hangup` | the client disconnects and connects again |
 * | `bus directory` | only in the first line: the bus is a directory, not `mem:` |
 * | `#` | a comment |
 *
 * Messages are written as `formatMessage` writes them, and strings as JSON has them. A field that is missing in a
 * Twstat is not changed, and any other missing number is 0. The entries of an Rreaddir are `QID OFFSET TYPE NAME`.
 */
import assert from "node:assert/strict";
import { DirectoryBus, MemoryBus, type RawBus } from "../../../lib/backends/mod.ts";
import { yieldToEventLoop } from "../../../lib/platform/async/event_loop.ts";
import { connectToServer } from "../../../lib/protocols/ninep/address.ts";
import { decodeMessage } from "../../../lib/protocols/ninep/codec.ts";
import { formatMessage } from "../../../lib/protocols/ninep/format.ts";
import { FrameReader } from "../../../lib/protocols/ninep/frames.ts";
import {
  type Dialect,
  getLayout,
  type Message,
  type MessageName,
  MESSAGES,
  negotiateDialect,
  NOFID,
  NOTAG,
  QTDIR,
} from "../../../lib/protocols/ninep/message.ts";
import { listen } from "../../../lib/servers/ninep/server/listen.ts";
import { NinepServer, type NinepServerOptions } from "../../../lib/servers/ninep/server/server.ts";
import { EventTree } from "../../../lib/servers/ninep/tree/event_tree.ts";
import { getTraffic } from "../../../lib/servers/shared/clients.ts";
import { within } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { encodeMessage } from "./encode_message.ts";

/** A server of a bus at a new socket. */
export interface Served extends AsyncDisposable {
  readonly bus: RawBus;
  readonly server: NinepServer;
  readonly tree: EventTree;
  /** The path of the socket. */
  readonly path: string;
  /** The lines of the server's log. */
  readonly log: readonly string[];
}

/** Serves a bus at a unix socket: a new bus, or the given one. */
export function serve(
  kind: "mem" | "directory" | RawBus = "mem",
  options: NinepServerOptions = {},
): Served {
  const directory = temporaryDirectory();
  const bus = kind === "mem"
    ? new MemoryBus()
    : kind === "directory"
    ? new DirectoryBus(`${directory.path}/bus`)
    : kind;
  const log: string[] = [];
  const tree: EventTree = new EventTree(bus, { stats: () => ({ connections: server.connections, fids: server.fids }) });
  const server: NinepServer = new NinepServer(tree.root, {
    traffic: getTraffic(bus, "9p"),
    log: (line) => log.push(line),
    ...options,
  });
  const path = `${directory.path}/s`;
  const listening = listen({ transport: "unix", path });
  const accepting = (async () => {
    for (let connection; (connection = await listening.accept()) !== undefined;) server.serve(connection);
  })();
  return {
    bus,
    server,
    tree,
    path,
    log,
    async [Symbol.asyncDispose]() {
      listening[Symbol.dispose]();
      await accepting;
      await server.close();
      await bus[Symbol.asyncDispose]();
      directory[Symbol.dispose]();
    },
  };
}

/** A client that sends exactly the messages of the test. */
export class Conversation implements Disposable {
  dialect: Dialect = "9P2000";
  readonly #connection: Deno.Conn;
  readonly #frames: FrameReader;

  private constructor(connection: Deno.Conn) {
    this.#connection = connection;
    this.#frames = new FrameReader(connection, 2 ** 24);
  }

  /** Connects to a socket. */
  static async with(path: string): Promise<Conversation> {
    return new Conversation(await connectToServer({ transport: "unix", path }));
  }

  /** Sends messages in one write. */
  async send(...messages: readonly Message[]): Promise<void> {
    await this.sendBytes(...messages.map((message) => {
      // The client parses the answer in the dialect that it offers, even if the server refuses that.
      if (message.type === "Tversion") this.dialect = negotiateDialect(message.version) ?? "9P2000";
      return encodeMessage(message, this.dialect);
    }));
  }

  /** Sends bytes in one write. */
  async sendBytes(...parts: readonly Uint8Array[]): Promise<void> {
    const bytes = await new Blob(parts.map((part) => new Uint8Array(part))).bytes();
    for (let done = 0; done < bytes.length;) done += await this.#connection.write(bytes.subarray(done));
  }

  /** Returns the server's next message; `undefined` if the server has closed the connection. */
  async reply(): Promise<Message | undefined> {
    for (;;) {
      const frame = this.#frames.take();
      if (frame !== undefined) {
        const message = decodeMessage(new Uint8Array(frame), this.dialect);
        if (message.type === "Rversion" && message.version !== "unknown") this.dialect = message.version as Dialect;
        return message;
      }
      try {
        if (!await within(this.#frames.fill(), "a reply")) return undefined;
      } catch (error) {
        if (error instanceof Deno.errors.ConnectionReset) return undefined;
        throw error;
      }
    }
  }

  /** Sends one message and returns its reply. */
  async ask(message: Message): Promise<Message | undefined> {
    await this.send(message);
    return await this.reply();
  }

  [Symbol.dispose](): void {
    try {
      this.#connection.close();
    } catch {
      // The connection is closed already.
    }
  }
}

/** Runs a transcript. */
export async function runTranscript(text: string): Promise<void> {
  const lines = text.split("\n").map((line, i) => ({ number: i + 1, line: line.trim() }))
    .filter(({ line }) => line !== "" && !line.startsWith("#"));
  await using served = serve(lines[0]?.line === "bus directory" ? "directory" : "mem");
  let conversation = await Conversation.with(served.path);
  try {
    let unsent: Message[] = [];
    for (const { number, line } of lines) {
      const [word, rest] = splitAt(line, " ");
      try {
        if (line.startsWith("T")) {
          unsent.push(parseMessage(line));
          continue;
        }
        if (unsent.length > 0) await conversation.send(...unsent);
        unsent = [];
        if (line.startsWith("R")) {
          const reply = await conversation.reply();
          assert.match(reply === undefined ? "closed" : formatLine(reply), compilePattern(line));
        } else if (word === "nothing") {
          const reply = await conversation.ask({ type: "Tflush", tag: 65_000, oldtag: 65_001 });
          assert.deepEqual(reply, { type: "Rflush", tag: 65_000 });
          // On a busy machine, a read that came before may still wait for its turn to subscribe.
          await yieldToEventLoop();
        } else if (word === "publish") {
          const [topic, payload] = splitAt(rest, " ");
          await publishAndDeliver(served.bus, topic, JSON.parse(payload));
        } else if (word === "send") {
          await conversation.sendBytes(Uint8Array.from(rest.split(" "), (byte) => parseInt(byte, 16)));
        } else if (word === "closed") {
          assert.equal(await conversation.reply(), undefined);
        } else if (word === "hangup") {
          conversation[Symbol.dispose]();
          conversation = await Conversation.with(served.path);
        } else if (line !== "bus directory") {
          throw new Error("no line of a transcript begins so");
        }
      } catch (error) {
        throw new Error(`line ${number}: ${line}: ${error instanceof Error ? error.message : error}`, { cause: error });
      }
    }
  } finally {
    conversation[Symbol.dispose]();
  }
}

/** Formats a reply. Unlike `formatMessage`, it shows the entries of an Rreaddir, which no code of Ollie decodes. */
function formatLine(reply: Message): string {
  if (reply.type !== "Rreaddir") return formatMessage(reply);
  const entries = [];
  for (let rest = reply.data; rest.length > 0;) {
    const view = new DataView(rest.buffer, rest.byteOffset);
    const end = 24 + view.getUint16(22, true);
    const qid = `(${view.getBigUint64(5, true)} ${view.getUint32(1, true)} ${rest[0] === QTDIR ? "d" : "-"})`;
    entries.push(
      `${qid} ${view.getBigUint64(13, true)} ${rest[21]} "${new TextDecoder().decode(rest.subarray(24, end))}"`,
    );
    rest = rest.subarray(end);
  }
  return `Rreaddir tag ${reply.tag} data [${entries.join(", ")}]`;
}

/** Returns a pattern for the line, in which `...` matches any text. */
function compilePattern(line: string): RegExp {
  return new RegExp(
    `^${line.split("...").map((part) => part.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")).join(".*")}$`,
    "s",
  );
}

function splitAt(text: string, separator: string): [string, string] {
  const at = text.indexOf(separator);
  return at < 0 ? [text, ""] : [text.slice(0, at), text.slice(at + 1)];
}

/** Parses a message in the format of `formatMessage`. */
export function parseMessage(line: string): Message {
  const words = [...line.matchAll(/"(?:[^"\\]|\\.)*"|[[\](){}]|[^\s[\](){}]+/g)].map(([word]) => word);
  const name = words.shift() ?? "";
  if (!Object.hasOwn(MESSAGES, name)) throw new Error(`there is no message ${name}`);
  const message: Record<string, unknown> = { type: name };
  const layout: Record<string, string> = { tag: "u16", ...getLayout(MESSAGES[name as MessageName], "9P2000.u") };
  while (words.length > 0) {
    const field = words.shift()!;
    message[field] = parseValue(field, layout[field], words);
  }
  return message as unknown as Message;
}

const NUMBERS: Readonly<Record<string, number>> = { NOTAG, NOFID };

function parseValue(name: string, kind: string | undefined, words: string[]): unknown {
  const word = words.shift();
  if (word === undefined) throw new Error(`${name} has no value`);
  switch (kind) {
    case "u8":
    case "u16":
    case "u32":
    case "optional":
      return NUMBERS[word] ?? (name === "mode" || name === "flags" ? parseInt(word, 8) : Number(word));
    case "u64":
      return BigInt(word);
    case "string":
      return JSON.parse(word);
    case "data":
      return new TextEncoder().encode(JSON.parse(word));
    case "names":
      return words.splice(0, words.indexOf("]") + 1).slice(0, -1).map((name) => JSON.parse(name));
    case "stat": {
      const stat: Record<string, unknown> = { ...UNTOUCHED };
      while (words[0] !== "}") {
        const field = words.shift()!;
        const left = UNTOUCHED[field as keyof typeof UNTOUCHED];
        stat[field] = parseValue(
          field,
          typeof left === "bigint" ? "u64" : typeof left === "string" ? "string" : "u32",
          words,
        );
      }
      words.shift();
      return stat;
    }
    default:
      throw new Error(`${name} is not a field of this message`);
  }
}

/** A stat in which no field is to be changed: stat(5). */
const UNTOUCHED = {
  type: 0xffff,
  dev: 0xffff_ffff,
  qid: { type: 0xff, version: 0xffff_ffff, path: 0xffff_ffff_ffff_ffffn },
  mode: 0xffff_ffff,
  atime: 0xffff_ffff,
  mtime: 0xffff_ffff,
  length: 0xffff_ffff_ffff_ffffn,
  name: "",
  uid: "",
  gid: "",
  muid: "",
  extension: "",
  n_uid: 0xffff_ffff,
  n_gid: 0xffff_ffff,
  n_muid: 0xffff_ffff,
};

/** Publishes an event. On a directory, also waits until its subscribers have it. */
async function publishAndDeliver(bus: RawBus, topic: string, payload: string): Promise<void> {
  await using live = bus instanceof DirectoryBus ? bus.subscribe(">") : undefined;
  await live?.ready;
  await bus.publish(topic, payload);
  if (live !== undefined) await within(live.next(), "the event");
}
