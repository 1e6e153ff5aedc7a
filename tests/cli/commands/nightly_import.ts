/** A nightly import as a script runs it, for a test of any bus. */
import assert from "node:assert/strict";
import { ollie } from "../../support/ollie.ts";
import { startWork } from "./working.ts";

const ROW_COUNT = 200;
const BAD_ROW = 150;
const KILL_COUNT = 2;

/** Publishes the first rows, each with a key. */
async function scanRows(bus: string, count: number, keyFor: string): Promise<void> {
  const toLine = (_: unknown, row: number) =>
    `${JSON.stringify({ topic: "row", payload: row, key: `row ${row}`, key_for: keyFor })}\n`;
  const { code, stderr } = await ollie(["pub", "--json", bus], {
    stdin: Array.from({ length: count }, toLine).join(""),
  });
  assert.equal(code, 0, stderr);
}

/**
 * Imports rows on an empty bus, with a bad row, kills, a second scan and a wait.
 *
 * @param directory receives the file of the loaded rows
 * @param keyFor a time for which the bus can keep a key
 */
export async function checkNightlyImport(bus: string, directory: string, keyFor: string): Promise<void> {
  await scanRows(bus, ROW_COUNT, keyFor);
  const options = ["--batch", "20", "--batch-wait", "50ms", "--backoff", "1ms"];
  for (let kills = 0; kills < KILL_COUNT; kills++) {
    await using worker = await startWork(bus, options, "echo started; exec sleep 600");
    assert.equal(await worker.stdout.next(), "started");
    worker.signal("SIGKILL");
  }
  // The second scan finds one new row.
  await scanRows(bus, ROW_COUNT + 1, keyFor);
  const load = `rows=$(cat); case $rows in *'"payload":${BAD_ROW}}'*) exit 1 ;; esac; echo "$rows" >>${directory}/rows`;
  await using _worker = await startWork(bus, options, load);

  const { code, stderr } = await ollie(["jobs", "wait", "-g", "g", bus]);
  assert.equal(code, 1, stderr);
  const loaded = Deno.readTextFileSync(`${directory}/rows`).trim().split("\n").map((line) => JSON.parse(line).payload);
  const expected = Array.from({ length: ROW_COUNT + 1 }, (_, row) => row).filter((row) => row !== BAD_ROW);
  assert.deepEqual(loaded.sort((a, b) => a - b), expected);
}
