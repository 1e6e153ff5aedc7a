/**
 * The counterpart of go9p/server: a 9P server with one file, `event`, of which every read returns 100 bytes at once.
 * Its argument is the path of the socket.
 */
import { DMDIR, QTDIR, QTFILE, type Stat } from "../../lib/protocols/ninep/message.ts";
import { listen } from "../../lib/servers/ninep/server/listen.ts";
import { NinepServer } from "../../lib/servers/ninep/server/server.ts";
import type { File } from "../../lib/servers/ninep/tree/file.ts";

const data = new TextEncoder().encode(`${"x".repeat(99)}\n`);

function createStat(name: string, type: number, mode: number): Stat {
  const qid = { type, version: 0, path: BigInt(type) };
  return { type: 0, dev: 0, qid, mode, atime: 0, mtime: 0, length: 0n, name, uid: "none", gid: "none", muid: "none" };
}

const event: File = {
  stat: createStat("event", QTFILE, 0o444),
  open: () => ({
    read: (request) => request.answer(data.subarray(0, request.count)),
    write: (request) => request.fail(new Error("the file is only read")),
    flush() {},
    close() {},
  }),
};
const root = { stat: createStat("/", QTDIR, (DMDIR | 0o555) >>> 0), entries: new Map([["event", event]]) };
const server = new NinepServer(root, { log: console.error });
const listening = listen({ transport: "unix", path: Deno.args[0] });
console.log("listening");
for (let connection; (connection = await listening.accept()) !== undefined;) server.serve(connection);
