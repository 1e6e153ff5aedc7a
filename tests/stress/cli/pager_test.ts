/** The memory of long listings. */
import assert from "node:assert/strict";
import { OLLIE, Running, shell } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const COMMANDS = [["jobs", "list"], ["later"], ["topics"], ["topics", "--json", "-e", "s.*"]];

/** Rows that stay unread. They do not fit in a pipe, so the process still runs. */
const UNREAD_ROWS = 10_000;

/** Returns the peak memory of each command in bytes, for a bus with a number of topics, jobs and delayed events. */
async function measureListings(rows: number): Promise<number[]> {
  using directory = temporaryDirectory();
  const bus = `sqlite:${directory.path}/bus`;
  const { code, stderr } = await shell(`set -e
    ollie pub --ttl 1ms -d "" ${bus} expired
    ollie work -g g -e "s.*" --drain ${bus} -- true
    seq ${rows} | sed 's/.*/{"topic":"s.&","payload":1}/' | ollie pub --json --no-sync ${bus}
    seq ${rows} | ollie pub -l --no-sync --in 10h ${bus} reminder`);
  assert.equal(code, 0, stderr);
  const peaks: number[] = [];
  for (const command of COMMANDS) {
    await using listing = new Running([...OLLIE, ...command, bus]);
    const lines = new Set<string | undefined>();
    for (let row = 0; row < rows - UNREAD_ROWS; row++) lines.add(await listing.stdout.next());
    peaks.push(listing.peakMemory);
    for (const line of await listing.stdout.rest()) lines.add(line);
    assert.deepEqual([lines.size, (await listing.status).code], [rows, 0]);
  }
  return peaks;
}

Deno.test("a listing of ten times the rows takes less than twice the memory in a pipe", async () => {
  const [short, long] = [await measureListings(20_000), await measureListings(200_000)];
  assert.deepEqual(COMMANDS.filter((_, at) => !(long[at] < 2 * short[at])), [], `${short} and ${long} bytes`);
});
