/** The errors that readers of `event` get for removed events, and the gaps that a NinepBus makes of them. */
import { DirectoryBus, NinepBus, type RawSubscribeOptions } from "../../../../lib/backends/mod.ts";
import { ORDWR } from "../../../../lib/protocols/ninep/message.ts";
import { GapError } from "../../../../mod.ts";
import { make, nameAt, toEventKey } from "../../../backends/directory/bus_files.ts";
import { within } from "../../../support/deadline.ts";
import { REJECT_ON_LOSS, takeTexts } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { Conversation, parseMessage, serve } from "../transcript.ts";
import assert from "node:assert/strict";
import { pruneDirectory } from "../../../support/prune.ts";

const names = Array.from({ length: 6 }, (_, i) => nameAt(i));
const encoder = new TextEncoder();

/** Creates a bus in a directory whose first four events have been removed. */
async function pruned(path: string): Promise<DirectoryBus> {
  make(path, names, "x");
  await pruneDirectory(path, { keep: 2 });
  return new DirectoryBus(path);
}

Deno.test("one read reports a gap after the event of after=ID, and the next returns an event", async () => {
  using directory = temporaryDirectory();
  await using server = await serve(await pruned(directory.path));
  using conversation = await Conversation.with(server.path);
  await conversation.ask(parseMessage('Tversion tag NOTAG msize 8192 version "9P2000.u"'));
  await conversation.ask(parseMessage('Tattach tag 1 fid 0 afid NOFID uname "glenda" aname "" n_uname 0'));
  await conversation.ask({ type: "Twalk", tag: 1, fid: 0, newfid: 1, wname: ["event"] });
  await conversation.ask({ type: "Topen", tag: 1, fid: 1, mode: ORDWR });
  const read = () => conversation.ask({ type: "Tread", tag: 1, fid: 1, offset: 0n, count: 4096 });
  await conversation.ask({ type: "Twrite", tag: 1, fid: 1, offset: 0n, data: encoder.encode(`n after=${names[1]}`) });
  const gap = await read();
  assert(gap?.type === "Rerror" && "errno" in gap);
  assert.equal(gap.errno, 32);
  const { id, time } = toEventKey(names[3]);
  assert.equal(gap.ename, `events are gone: ${JSON.stringify({ after: names[1], until: id, time })}`);
  for (let i = 0; i < 2; i++) {
    assert.deepEqual(await read(), { type: "Rread", tag: 1, data: encoder.encode("n x\n") });
  }
  for (const request of [`after=${names[3]}`, "replay=all", "replay=5"]) {
    await conversation.ask({ type: "Twrite", tag: 1, fid: 1, offset: 0n, data: encoder.encode(request) });
    assert.equal((await read())?.type, "Rread", request);
  }
});

Deno.test("a NinepBus reports the same gaps as the directory, each once", async () => {
  using directory = temporaryDirectory();
  await using server = await serve(await pruned(directory.path));
  await using bus = new NinepBus(`unix:${server.path}`);
  const cases: [from: RawSubscribeOptions["from"], after: string | null][] = [
    [{ after: names[1] }, names[1]],
    [{ after: names[3] }, null],
    ["start", null],
  ];
  for (const [from, after] of cases) {
    await using events = bus.subscribe("n", { ...REJECT_ON_LOSS, from });
    if (after !== null) {
      const expected = new GapError(`unix:${server.path}`, { after, until: toEventKey(names[3]) });
      await assert.rejects(within(events.next(), "the gap"), expected, JSON.stringify(from));
    }
    assert.deepEqual(await takeTexts(events, 2), ["x", "x"], JSON.stringify(from));
  }
});

Deno.test("a NinepBus has the position after a gap as soon as it reports the gap", async () => {
  using directory = temporaryDirectory();
  await using server = await serve(await pruned(directory.path));
  await using bus = new NinepBus(`unix:${server.path}`);
  await using events = bus.subscribe("n", { ...REJECT_ON_LOSS, from: { after: names[1] } });
  await assert.rejects(within(events.next(), "the gap"), GapError);
  await using resumed = bus.subscribe("n", { ...REJECT_ON_LOSS, from: { after: events.position ?? "" }, until: "now" });
  assert.deepEqual(await takeTexts(resumed, Infinity), ["x", "x"]);
});

Deno.test("a NinepBus reports the reason of a gap for a position from another directory", async () => {
  using directory = temporaryDirectory();
  await using other = await pruned(`${directory.path}/other`);
  await using elsewhere = other.subscribe("n", { resumable: true });
  await elsewhere.ready;
  const options = { ...REJECT_ON_LOSS, from: { after: elsewhere.position ?? "" } };
  const served = await pruned(`${directory.path}/served`);
  await using server = await serve(served);
  await using direct = served.subscribe("n", options);
  const { message } = await direct.next().catch((error) => error);
  await using bus = new NinepBus(`unix:${server.path}`);
  await using events = bus.subscribe("n", options);
  await assert.rejects(within(events.next(), "the gap"), {
    name: "GapError",
    message: message.replace(`${directory.path}/served`, `unix:${server.path}`),
  });
  assert.deepEqual(await takeTexts(events, 2), ["x", "x"]);
});
