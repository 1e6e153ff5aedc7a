/** Directories that find and list their entries slowly: which requests wait for them. */
import assert from "node:assert/strict";
import { NinepError } from "../../../../lib/protocols/ninep/error.ts";
import { type Message, NOFID, NOTAG } from "../../../../lib/protocols/ninep/message.ts";
import { listen } from "../../../../lib/servers/ninep/server/listen.ts";
import { NinepServer } from "../../../../lib/servers/ninep/server/server.ts";
import { EventTree } from "../../../../lib/servers/ninep/tree/event_tree.ts";
import type { Directory, DynamicEntries } from "../../../../lib/servers/ninep/tree/file.ts";
import { MemoryBus } from "../../../../lib/backends/mod.ts";
import { within } from "../../../support/deadline.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { Conversation } from "../transcript.ts";

/** Creates a server whose root is a changing directory, and a client that has attached to it as fid 0. */
async function converse(entries: DynamicEntries) {
  const stack = new AsyncDisposableStack();
  const directory = stack.use(temporaryDirectory());
  const server = new NinepServer({ stat, entries });
  stack.defer(() => server.close());
  const path = `${directory.path}/s`;
  const listening = stack.use(listen({ transport: "unix", path }));
  listening.accept().then((connection) => connection && server.serve(connection));
  const client = stack.use(await Conversation.with(path));
  await client.ask({ type: "Tversion", tag: NOTAG, msize: 8192, version: "9P2000" });
  await client.ask({ type: "Tattach", tag: 1, fid: 0, afid: NOFID, uname: "", aname: "" });
  return { client, server, [Symbol.asyncDispose]: () => stack.disposeAsync() };
}

const { stat } = new EventTree(new MemoryBus()).root;
const directory: Directory = { stat, entries: new Map() };

function walk(tag: number, newfid: number): Message {
  return { type: "Twalk", tag, fid: 0, newfid, wname: ["slow"] };
}

Deno.test("a slow walk delays only the requests for its fid", async () => {
  const found = Promise.withResolvers<Directory>();
  await using server = await converse({ get: () => found.promise, async *list() {} });
  const { client } = server;
  await client.send(walk(1, 1), { type: "Tstat", tag: 2, fid: 0 });
  assert.equal((await client.reply())?.tag, 2);
  await client.send({ type: "Tstat", tag: 3, fid: 1 });
  found.resolve(directory);
  assert.deepEqual([await client.reply(), await client.reply()].map((reply) => reply?.type), ["Rwalk", "Rstat"]);
});

Deno.test("a walk that is flushed leaves its fid to another walk", async () => {
  const found = [1, 2].map(() => Promise.withResolvers<Directory | undefined>());
  const [first, second] = found;
  await using server = await converse({ get: () => found.shift()!.promise, async *list() {} });
  const { client } = server;
  await client.send(walk(1, 1), { type: "Tflush", tag: 2, oldtag: 1 });
  assert.deepEqual(await client.reply(), { type: "Rflush", tag: 2 });
  await client.send(walk(3, 1));
  first.resolve(directory);
  second.resolve(undefined);
  assert.equal((await client.reply())?.type, "Rerror");
  assert.equal((await client.ask({ type: "Tstat", tag: 4, fid: 1 }))?.type, "Rerror");
});

Deno.test("a server can close during a slow walk and requests for its fid", async () => {
  await using server = await converse({ get: () => new Promise(() => {}), async *list() {} });
  await server.client.send(walk(1, 1), { type: "Tclunk", tag: 2, fid: 1 });
  await server.client.send({ type: "Tstat", tag: 3, fid: 0 });
  await within(server.server.close(), "the end of the server");
});

Deno.test("a listing that fails is reported, and starts again from offset 0", async () => {
  let listings = 0;
  await using server = await converse({
    get: () => Promise.resolve(undefined),
    async *list() {
      yield [{ ...stat, name: "first" }];
      if (++listings === 1) throw new NinepError("the bus is away", 5);
    },
  });
  const { client } = server;
  await client.ask({ type: "Topen", tag: 1, fid: 0, mode: 0 });
  const read = (offset: bigint): Message => ({ type: "Tread", tag: 1, fid: 0, offset, count: 1000 });
  assert.deepEqual(await client.ask(read(0n)), { type: "Rerror", tag: 1, ename: "the bus is away" });
  const reply = await client.ask(read(0n));
  assert(reply?.type === "Rread" && reply.data.length > 0);
  assert.deepEqual(await client.ask(read(BigInt(reply.data.length))), {
    type: "Rread",
    tag: 1,
    data: new Uint8Array(0),
  });
});

Deno.test("a listing reads no more entries than requested, and ends when its fid is clunked", async () => {
  let listed = 0;
  const ended = Promise.withResolvers<void>();
  await using server = await converse({
    get: () => Promise.resolve(undefined),
    async *list() {
      try {
        for (;;) yield [{ ...stat, name: `${++listed}` }];
      } finally {
        ended.resolve();
      }
    },
  });
  const { client } = server;
  await client.ask({ type: "Topen", tag: 1, fid: 0, mode: 0 });
  await client.ask({ type: "Tread", tag: 1, fid: 0, offset: 0n, count: 1000 });
  assert(listed < 20, `${listed} entries were listed`);
  await client.ask({ type: "Tclunk", tag: 1, fid: 0 });
  await within(ended.promise, "the end of the listing");
});

Deno.test("a connection lists one directory at a time, and a fid that is clunked meanwhile lists none", async () => {
  let [listing, most, listed] = [0, 0, 0];
  await using server = await converse({
    get: () => Promise.resolve(directory),
    async *list() {
      listed++;
      most = Math.max(most, ++listing);
      await new Promise((resolve) => setTimeout(resolve));
      listing--;
      yield [stat];
    },
  });
  const { client } = server;
  const fids = [1, 2, 3, 4];
  for (const fid of fids) {
    await client.ask({ type: "Twalk", tag: 1, fid: 0, newfid: fid, wname: [] });
    await client.ask({ type: "Topen", tag: 1, fid, mode: 0 });
  }
  await client.send(...fids.map((fid): Message => ({ type: "Tread", tag: fid, fid, offset: 0n, count: 1000 })));
  await client.send({ type: "Tclunk", tag: 5, fid: 4 });
  const replies = [];
  for (let i = 0; i < 5; i++) replies.push((await client.reply())?.type);
  assert.deepEqual(replies.sort(), ["Rclunk", "Rerror", "Rread", "Rread", "Rread"]);
  assert.deepEqual([most, listed], [1, 3]);
});
