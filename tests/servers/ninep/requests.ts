/** The requests with which a test attaches to a 9P server, and opens and writes its files. */
import assert from "node:assert/strict";
import { MemoryBudget } from "../../../lib/platform/runtime/memory_budget.ts";
import { formatMessage } from "../../../lib/protocols/ninep/format.ts";
import type { OpenMode } from "../../../lib/servers/ninep/tree/file.ts";
import { ClientRecord, Traffic } from "../../../lib/servers/shared/clients.ts";
import { Conversation, parseMessage } from "./transcript.ts";

export async function attached(path: string, msize = 8192, version = "9P2000.u"): Promise<Conversation> {
  const conversation = await Conversation.with(path);
  await conversation.ask({ type: "Tversion", tag: 0xffff, msize, version });
  await conversation.ask(parseMessage('Tattach tag 1 fid 0 afid NOFID uname "glenda" aname ""'));
  return conversation;
}

export async function open(conversation: Conversation, fid: number, name: string, mode: number): Promise<void> {
  await conversation.ask({ type: "Twalk", tag: 1, fid: 0, newfid: fid, wname: [name] });
  const reply = await conversation.ask({ type: "Topen", tag: 1, fid, mode });
  assert.equal(reply?.type, "Ropen");
}

export async function write(conversation: Conversation, fid: number, data: Uint8Array | string): Promise<string> {
  const bytes = typeof data === "string" ? new TextEncoder().encode(data) : data;
  const reply = await conversation.ask({ type: "Twrite", tag: 1, fid, offset: 0n, data: bytes });
  return reply === undefined ? "closed" : formatMessage(reply);
}

/** Returns how a client has opened a file for writing, and perhaps for reading. */
export function openMode({ read }: { readonly read: boolean }): OpenMode {
  return {
    read,
    write: true,
    dialect: "9P2000",
    client: new ClientRecord(new Traffic("9p")),
    iounit: 100,
    isCloned: false,
    memory: new MemoryBudget(1e6),
  };
}
