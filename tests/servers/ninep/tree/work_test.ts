/** What a 9P worker's actions do to its job in the group. */
import assert from "node:assert/strict";
import { NinepClient } from "../../../../lib/backends/ninep/client.ts";
import { until } from "../../../support/deadline.ts";
import { HeldAnswersBus } from "../../shared/held_answers.ts";
import { serve } from "../transcript.ts";

Deno.test("a 9P worker's output and reasons reach the attempts, and it learns of a cancel", async () => {
  await using served = serve();
  await using client = await NinepClient.connect(`unix:${served.path}`);
  const file = await client.open("work/g", "readwrite");
  const write = (line: string) => file.write(new TextEncoder().encode(line));
  await write("backoff=0");
  const { id } = await served.bus.publish("n", "x");
  for (const line of ["retry - 404 not found", "retry no disk\n", "retry 1ms no room", "release 0 too early"]) {
    await file.read();
    await write(line);
  }
  await file.read();
  await write("log half done\n");
  await served.bus.groups?.cancel("g", [id]);
  await until("the cancel", () => write("extend").then(() => false, ({ message }) => /^cancelled job/.test(message)));
  await write("release");
  const { attempts = [] } = await served.bus.groups?.job("g", id) ?? {};
  assert.deepEqual(attempts.map(({ status, reason, output }) => [status, reason ?? output]), [
    ["failed", "404 not found"],
    ["failed", "no disk"],
    ["failed", "no room"],
    ["released", "too early"],
    ["cancelled", "half done\n"],
  ]);
});

Deno.test("a 9P worker's answer fails when the group has taken the job back", async () => {
  await using served = serve();
  await using client = await NinepClient.connect(`unix:${served.path}`);
  const file = await client.open("work/g", "readwrite");
  await file.write(new TextEncoder().encode("n"));
  await served.bus.publish("n", "x");
  await file.read();
  await served.bus.close();
  await assert.rejects(file.write(new TextEncoder().encode("done")), /lost job: /);
});

Deno.test("a 9P worker learns of a restart, and reads the job again", async () => {
  await using served = serve();
  await using client = await NinepClient.connect(`unix:${served.path}`);
  const file = await client.open("work/g", "readwrite");
  const write = (line: string) => file.write(new TextEncoder().encode(line));
  await write("retries=0");
  const { id } = await served.bus.publish("n", "x");
  await file.read();
  assert.equal(await served.bus.groups?.retry("g", [id]), 1);
  await until("the stop", () => write("extend").then(() => false, ({ message }) => /^cancelled job/.test(message)));
  await write("release");
  assert.equal(new TextDecoder().decode(await file.read()), "n x\n");
});

Deno.test("a 9P worker's answer fails when the bus cannot record it, and the worker still has the job", async () => {
  const bus = new HeldAnswersBus();
  await using served = serve(bus);
  await using client = await NinepClient.connect(`unix:${served.path}`);
  const file = await client.open("work/g", "readwrite");
  const write = (line: string) => file.write(new TextEncoder().encode(line));
  await write("n");
  const { id } = await bus.publish("n", "x");
  await file.read();
  const commit = bus.hold();
  const answering = write("done");
  await client.stat("event");
  commit.reject(new Error("the disk is full"));
  await assert.rejects(answering);
  await write("done");
  assert.equal((await bus.groups.job("g", id))?.state, "done");
});

Deno.test("the attempt of a 9P worker does not count when its server stops", async () => {
  await using served = serve();
  await using client = await NinepClient.connect(`unix:${served.path}`);
  const file = await client.open("work/g", "readwrite");
  await file.write(new TextEncoder().encode("n"));
  const { id } = await served.bus.publish("n", "x");
  await file.read();
  await served.server.close();
  const readJob = async () => await served.bus.groups?.job("g", id);
  await until("the end of the attempt", async () => (await readJob())?.state !== "running");
  assert.equal((await readJob())?.failures, 0);
});

Deno.test("each file of a group has its own qid, by which a mount tells files apart", async () => {
  await using served = serve();
  await using client = await NinepClient.connect(`unix:${served.path}`);
  const stats = await Promise.all(["g", "g.json", "h"].map((name) => client.stat(`work/${name}`)));
  assert.equal(new Set(stats.map(({ qid }) => qid.path)).size, 3);
});
