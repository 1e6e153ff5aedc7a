/**
 * Hostile and faulty clients, 100,000 times: none may cause an unhandled rejection, block a connection, or leave a fid
 * or a subscription behind.
 */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import type { ByteStream } from "../../../../lib/platform/network/byte_stream.ts";
import { decodeMessage } from "../../../../lib/protocols/ninep/codec.ts";
import { type Dialect, FrameError, type Message, negotiateDialect } from "../../../../lib/protocols/ninep/message.ts";
import { NinepServer } from "../../../../lib/servers/ninep/server/server.ts";
import { EventTree } from "../../../../lib/servers/ninep/tree/event_tree.ts";
import { MemoryBus } from "../../../../lib/backends/mod.ts";
import { anyMessage, request } from "../../../servers/ninep/arbitrary.ts";
import { encodeMessage } from "../../../servers/ninep/encode_message.ts";
import { parseMessage } from "../../../servers/ninep/transcript.ts";
import { within } from "../../../support/deadline.ts";

/** A client that sends its bytes, reads the answers, and disconnects. It is in memory, since there are many. */
class Piece implements ByteStream {
  readonly #chunks: Uint8Array[];
  readonly #said = Promise.withResolvers<void>();
  readonly replies: Uint8Array[] = [];
  closed = false;

  constructor(chunks: readonly Uint8Array[]) {
    this.#chunks = [...chunks];
  }

  async read(into: Uint8Array): Promise<number | null> {
    const chunk = this.#chunks.shift();
    if (chunk === undefined || this.closed) {
      this.#said.resolve();
      // The server has a turn to answer requests in flight.
      await undefined;
      return null;
    }
    into.set(chunk.subarray(0, into.length));
    if (chunk.length > into.length) this.#chunks.unshift(chunk.subarray(into.length));
    await undefined;
    return Math.min(chunk.length, into.length);
  }

  write(bytes: Uint8Array): Promise<number> {
    this.replies.push(bytes.slice());
    return Promise.resolve(bytes.length);
  }

  close(): void {
    this.closed = true;
  }
}

const bus = new MemoryBus();
const tree = new EventTree(bus);
const log: string[] = [];
const server = new NinepServer(tree.root, { log: (line) => log.push(line) });

/** Serves a client, and checks that it leaves nothing behind. */
async function serve(chunks: readonly Uint8Array[]): Promise<Piece> {
  const piece = new Piece(chunks);
  await within(server.serve(piece), "the end of a connection");
  assert(piece.closed);
  assert.equal(server.connections, 0);
  assert.equal(tree.counters.subscriptions, 0, "a subscription is left");
  const fault = log.find((line) => line.includes("internal error"));
  assert.equal(fault, undefined);
  log.length = 0;
  return piece;
}

const DIALECTS: readonly Dialect[] = ["9P2000", "9P2000.u", "9P2000.L"];

for (const dialect of DIALECTS) {
  Deno.test(`the decoder accepts or refuses any bytes: ${dialect}`, async () => {
    const mutated = fc.tuple(anyMessage(dialect), fc.array(fc.tuple(fc.nat(), fc.nat(255)), { maxLength: 4 })).map(
      ([message, changes]) => {
        const frame = encodeMessage(message, dialect);
        for (const [at, byte] of changes) frame[at % frame.length] = byte;
        return frame;
      },
    );
    await fc.assert(
      fc.property(fc.oneof(fc.uint8Array({ maxLength: 200 }), mutated), (frame) => {
        try {
          decodeMessage(frame, dialect);
        } catch (error) {
          assert(error instanceof FrameError, String(error));
        }
      }),
      { numRuns: 30_000 },
    );
  });
}

/** The first requests of a client in any dialect. It opens `event`, `pub` and the root. */
const opening = fc.constantFrom(...DIALECTS).map((version): readonly Message[] => {
  const open = (fid: number, wname: readonly string[], mode: number): Message[] => [
    { type: "Twalk", tag: fid, fid: 0, newfid: fid, wname },
    version === "9P2000.L" ? { type: "Tlopen", tag: fid, fid, flags: mode } : { type: "Topen", tag: fid, fid, mode },
  ];
  return [
    { type: "Tversion", tag: 0xffff, msize: 8192, version },
    { type: "Tattach", tag: 1, fid: 0, afid: 0xffff_ffff, uname: "glenda", aname: "" },
    ...open(1, ["event"], 2),
    ...open(2, ["pub"], 1),
    ...open(3, [], 0),
  ];
});

Deno.test("the server survives any bytes", async () => {
  await fc.assert(
    fc.asyncProperty(opening, fc.array(fc.uint8Array({ maxLength: 60 }), { maxLength: 5 }), async (first, chunks) => {
      await serve([...encodeAll(first), ...chunks]);
    }),
    { numRuns: 10_000 },
  );
  tree.close();
});

Deno.test("the server survives altered transcripts", async () => {
  const transcripts: Uint8Array[][] = [];
  const directory = new URL("../../../servers/ninep/transcripts/", import.meta.url);
  for (const { name } of Deno.readDirSync(directory)) {
    const lines = Deno.readTextFileSync(new URL(name, directory)).split("\n").filter((line) => line.startsWith("T"));
    const messages = lines.map(parseMessage);
    if (messages.length > 0) transcripts.push(encodeAll(messages));
  }
  const change = fc.record({
    frame: fc.nat(),
    at: fc.nat(),
    byte: fc.nat(255),
    how: fc.constantFrom("set", "cut", "drop", "twice"),
  });
  await fc.assert(
    fc.asyncProperty(fc.nat(), fc.array(change, { minLength: 1, maxLength: 6 }), async (which, changes) => {
      const frames = [...transcripts[which % transcripts.length]];
      for (const { frame, at, byte, how } of changes) {
        const index = frame % frames.length;
        const changed = frames[index].slice();
        changed[at % changed.length] = byte;
        if (how === "set") frames[index] = changed;
        else if (how === "cut") frames[index] = changed.subarray(0, at % changed.length);
        else if (how === "twice") frames.splice(index, 0, frames[index]);
        else if (frames.length > 1) frames.splice(index, 1);
      }
      await serve(frames);
    }),
    { numRuns: 10_000 },
  );
  // A client has read `topics`, so the tree follows the bus for a minute.
  tree.close();
});

/** Encodes messages one after another, each in the dialect that the client has negotiated so far. */
function encodeAll(messages: readonly Message[]): Uint8Array[] {
  let dialect: Dialect = "9P2000";
  return messages.map((message) => {
    const frame = encodeMessage(message, dialect);
    if (message.type === "Tversion") dialect = negotiateDialect(message.version) ?? "9P2000";
    return frame;
  });
}

Deno.test("the server survives requests in any order", async () => {
  const event = fc.constant("event" as const);
  await fc.assert(
    fc.asyncProperty(
      opening,
      fc.array(fc.oneof({ weight: 20, arbitrary: request }, { weight: 1, arbitrary: event }), { maxLength: 30 }),
      async (first, steps) => {
        const frames = encodeAll([...first, ...steps.filter((step) => step !== "event")]);
        const publishing = Promise.all(steps.filter((step) => step === "event").map(() => bus.publish("color", "red")));
        // The last request is valid: a client that is still connected must receive an answer.
        const last: Message = { type: "Tversion", tag: 77, msize: 8192, version: "9P2000" };
        const { replies } = await serve([...frames, encodeMessage(last, "9P2000")]);
        await publishing;
        const all = new Blob(replies.map((reply) => new Uint8Array(reply)));
        const end = (await all.bytes()).subarray(-19);
        assert.deepEqual(decodeMessage(end, "9P2000"), { ...last, type: "Rversion" });
      },
    ),
    { numRuns: 20_000 },
  );
  tree.close();
});
