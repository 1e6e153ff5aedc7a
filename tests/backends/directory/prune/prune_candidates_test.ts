import assert from "node:assert/strict";
import { formatName } from "../../../../lib/backends/directory/names/name.ts";
import { PruneCandidates, type PruneLimits } from "../../../../lib/backends/directory/prune/candidates.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { make, nameAt } from "../bus_files.ts";

const HOUR_MS = 3_600_000;

/** Selects the events of a directory. */
function find(candidates: PruneCandidates): Promise<readonly string[]> {
  return candidates.find(() => undefined, (promise) => promise);
}

/** Creates a directory with these events, each with a payload of ten bytes. */
function busWith(names: readonly string[]) {
  const directory = temporaryDirectory();
  make(directory.path, names, "0123456789");
  return directory;
}

Deno.test("each limit selects the oldest events beyond it", async () => {
  const names = Array.from({ length: 10 }, (_, i) => nameAt(i * 700));
  using bus = busWith(names);
  const table: [PruneLimits, number][] = [
    [{}, 0],
    [{ keep: 10 }, 0],
    [{ keep: 7 }, 3],
    [{ keep: 0 }, 10],
    [{ maxBytes: 100 }, 0],
    [{ maxBytes: 99 }, 1],
    [{ maxBytes: 9 }, 10],
    [{ keep: 7, maxBytes: 50 }, 5],
    [{ keep: 3, maxBytes: 50 }, 7],
    [{ olderThanMs: HOUR_MS }, 10],
    [{ olderThanMs: Date.now() }, 0],
  ];
  for (const [limits, count] of table) {
    const candidates = new PruneCandidates(bus.path, limits);
    assert.deepEqual(await find(candidates), names.slice(0, count), JSON.stringify(limits));
    assert.equal(candidates.total, 10);
  }
});

Deno.test("the last event of each topic stays if the caller asks for it", async () => {
  const names = ["a", "b", "a", "c", "c", "a"].map((topic, i) => nameAt(i * 700, topic));
  using bus = busWith(names);
  const [a, , otherA, c, , lastA] = names;
  const table: [PruneLimits, string[]][] = [
    [{ keep: 1 }, [a, otherA, c]],
    [{ keep: 3 }, [a, otherA]],
    [{ maxBytes: 0 }, [a, otherA, c]],
    [{ olderThanMs: HOUR_MS }, [a, otherA, c]],
    [{}, []],
  ];
  for (const [limits, removed] of table) {
    assert.deepEqual(await find(new PruneCandidates(bus.path, { ...limits, keepLatest: true })), removed);
  }
  assert.equal((await find(new PruneCandidates(bus.path, { keep: 0 }))).at(-1), lastA);
});

Deno.test("events of the same second are selected in the order of their names", async () => {
  const names = Array.from({ length: 100 }, (_, i) => nameAt(i));
  using bus = busWith(names.map((_, i) => names[i * 37 % 100]));
  assert.deepEqual(await find(new PruneCandidates(bus.path, { keep: 58 })), names.slice(0, 42));
});

Deno.test("a selected event that exists is a candidate with the size of its payload", async () => {
  const names = [nameAt(0), nameAt(1), nameAt(2)];
  using bus = busWith(names);
  const candidates = new PruneCandidates(bus.path, { keep: 1 });
  assert.deepEqual(await find(candidates), names.slice(0, 2));
  assert.deepEqual(candidates.check(names[0]), { name: names[0], bytes: 10 });
  Deno.removeSync(`${bus.path}/events/${names[1]}`);
  assert.equal(candidates.check(names[1]), undefined);
});

Deno.test("an event with an old name stays if its file was just written", async () => {
  const [old, young] = [nameAt(0), nameAt(1)];
  using bus = busWith([old, young]);
  Deno.writeTextFileSync(`${bus.path}/events/${young}`, "");
  const candidates = new PruneCandidates(bus.path, { olderThanMs: HOUR_MS });
  assert.deepEqual(await find(candidates), [old, young]);
  assert.deepEqual(candidates.check(old), { name: old, bytes: 10 });
  assert.equal(candidates.check(young), undefined);
});

Deno.test("events dated in the future are counted apart: none is selected or regarded as the newest", async () => {
  const names = [nameAt(0), nameAt(1)];
  const ahead = formatName(BigInt(Date.now() + HOUR_MS) * 1_000_000n, "n");
  using bus = busWith([...names, ahead]);
  const candidates = new PruneCandidates(bus.path, { keep: 1 });
  assert.deepEqual(await find(candidates), [names[0]]);
  assert.deepEqual([candidates.ahead, candidates.total], [1, 2]);
});

Deno.test("files that are not events are ignored", async () => {
  using bus = busWith([nameAt(0)]);
  Deno.writeTextFileSync(`${bus.path}/events/README`, "");
  Deno.mkdirSync(`${bus.path}/events/${nameAt(1)}`);
  const candidates = new PruneCandidates(bus.path, { keep: 0 });
  assert.deepEqual(await find(candidates), [nameAt(0)]);
  assert.equal(candidates.total, 1);
});
