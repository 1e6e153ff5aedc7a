/** The events that each limit of prune selects. */
import assert from "node:assert/strict";
import { formatName } from "../../../../lib/backends/store/event_name.ts";
import type { PruneLimits } from "../../../../mod.ts";
import { pruneDirectory } from "../../../support/prune.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { listNames, make, nameAt } from "../bus_files.ts";

const HOUR_MS = 3_600_000;

/** The bytes that each event counts: ten of its payload, one of its topic, and 256. */
const SIZE = 267;

/** Prunes a new directory with these events, each with a payload of ten bytes. Returns the removed ones. */
async function listRemoved(names: readonly string[], limits: PruneLimits): Promise<string[]> {
  using bus = temporaryDirectory();
  make(bus.path, names, "0123456789");
  await pruneDirectory(bus.path, limits);
  const left = listNames(bus.path);
  return names.filter((name) => !left.includes(name)).sort();
}

Deno.test("each limit selects the oldest events beyond it", async () => {
  const names = Array.from({ length: 10 }, (_, i) => nameAt(i * 700));
  const table: [PruneLimits, number][] = [
    [{}, 0],
    [{ keep: 10 }, 0],
    [{ keep: 7 }, 3],
    [{ keep: 0 }, 10],
    [{ maxBytes: 10 * SIZE }, 0],
    [{ maxBytes: 10 * SIZE - 1 }, 1],
    [{ maxBytes: SIZE - 1 }, 10],
    [{ keep: 7, maxBytes: 5 * SIZE }, 5],
    [{ keep: 3, maxBytes: 5 * SIZE }, 7],
    [{ olderThanMs: HOUR_MS }, 10],
    [{ olderThanMs: Date.now() }, 0],
  ];
  for (const [limits, count] of table) {
    assert.deepEqual(await listRemoved(names, limits), names.slice(0, count), JSON.stringify(limits));
  }
});

Deno.test("the last event of each topic stays if the caller asks for it", async () => {
  const names = ["a", "b", "a", "c", "c", "a"].map((topic, i) => nameAt(i * 700, topic));
  const [a, , otherA, c, , lastA] = names;
  const table: [PruneLimits, string[]][] = [
    [{ keep: 1 }, [a, otherA, c]],
    [{ keep: 3 }, [a, otherA]],
    [{ maxBytes: 3 * SIZE }, [a, otherA, c]],
    [{ maxBytes: 2 * SIZE }, names.slice(0, 4)],
    [{ olderThanMs: HOUR_MS }, [a, otherA, c]],
    [{}, []],
  ];
  for (const [limits, removed] of table) {
    assert.deepEqual(await listRemoved(names, { ...limits, keepLatest: true }), removed);
  }
  assert.equal((await listRemoved(names, { keep: 0 })).at(-1), lastA);
});

Deno.test("an event dated in the future is neither selected nor regarded as the newest", async () => {
  const ahead = formatName(BigInt(Date.now() + HOUR_MS) * 1_000_000n, "n");
  assert.deepEqual(await listRemoved([nameAt(0), nameAt(1), ahead], { keep: 1 }), [nameAt(0)]);
});
