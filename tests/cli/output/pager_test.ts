/** The listings that go through the pager keep their order across its pages. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../lib/backends/open_raw.ts";
import type { RawBus } from "../../../lib/core/bus/bus.ts";
import { callOllie } from "../../support/shared_process.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** More than a page has. */
const ROWS = 600;

/** Returns the columns of a command's output, for a SQLite bus that a function has filled. */
async function list(args: readonly string[], fill: (bus: RawBus) => Promise<unknown>): Promise<string[][]> {
  using directory = temporaryDirectory();
  const address = `sqlite:${directory.path}/bus`;
  await using bus = await openRawBus(address);
  await fill(bus);
  const { code, stdout, stderr } = await callOllie([...args, address]);
  assert.deepEqual([code, stderr], [0, ""]);
  return stdout.split("\n").slice(0, -1).map((line) => line.split("\t"));
}

Deno.test("ollie topics sorts names in a pipe as JavaScript does", async () => {
  const topics = ["a.！", "a.😀", "a/b", "a.b", "a", "B", ...Array.from({ length: ROWS }, (_, at) => `n.${at}`)];
  const rows = await list(["topics"], (bus) => Promise.all(topics.map((topic) => bus.publish(topic, ""))));
  assert.deepEqual(rows.map(([topic]) => topic), topics.toSorted());
});

Deno.test("ollie later sorts by due time, then as scheduled, and gives each row the columns of the widest", async () => {
  const topics = Array.from({ length: ROWS }, (_, at) => `n.${ROWS - at}`);
  const rows = await list(["later"], async (bus) => {
    await bus.publish("last", "", { due: "2202-01-01T00:00:00Z", key: "k" });
    await Promise.all(topics.map((topic) => bus.publish(topic, "", { due: "2201-01-01T00:00:00Z" })));
    await bus.publish("keyed", "", { due: "2201-01-01T00:00:00Z", key: "k" });
  });
  assert.deepEqual(rows.map(([, topic]) => topic), [...topics, "keyed", "last"]);
  assert.deepEqual(new Set(rows.map(({ length }) => length)), new Set([7]));
});

Deno.test("ollie jobs list sorts the selected jobs of all states by time", async () => {
  let ids: string[] = [];
  const rows = await list(["jobs", "list", "-e", "a"], async (bus) => {
    const worker = bus.work("g", ">");
    await worker.ready;
    await worker[Symbol.asyncDispose]();
    await bus.publish("b", "");
    ids = (await Promise.all(Array.from({ length: ROWS }, () => bus.publish("a", "")))).map(({ id }) => id);
    await bus.groups?.cancel("g", [ids[1]]);
  });
  const expected = ids.map((id, at) => [at === 1 ? "cancelled" : "waiting", id]);
  assert.deepEqual(rows.map(([state, , , , id]) => [state, id]), expected);
});
