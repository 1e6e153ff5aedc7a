import assert from "node:assert/strict";
import fc from "fast-check";
import { IdDigest } from "../../../lib/bus/position/id_digest.ts";
import { formatTime } from "../../../lib/bus/event/time.ts";

/** Returns an event that is dated a number of hours after a fixed time. */
function mark(hours: number, name: string) {
  const time = formatTime(1_777_777_777_000_000_000n + BigInt(hours) * 3_600_000_000_000n);
  return { id: `${time}_${name}`, time };
}

const marks = fc.uniqueArray(fc.tuple(fc.integer({ min: 0, max: 20_000 }), fc.string()), {
  selector: ([hours, name]) => `${hours} ${name}`,
  maxLength: 50,
}).map((pairs) => pairs.map(([hours, name]) => mark(hours, name)));

Deno.test("two digests of the same ids are equal in any order, also after parsing", () => {
  fc.assert(fc.property(marks, (all) => {
    const digest = IdDigest.empty();
    const other = digest.emptyCopy();
    for (const one of all) digest.add(one);
    for (const one of all.toReversed()) other.add(one);
    const read = IdDigest.parse(digest.toString());
    const differs = read.differsAt(other);
    for (const { time } of all) assert(!differs(time));
    assert.equal(read.toString(), digest.toString());
  }));
});

Deno.test("two digests differ at the times of the ids that only one of them has", () => {
  const digest = IdDigest.empty();
  const other = digest.emptyCopy();
  for (let hour = 0; hour < 100; hour++) digest.add(mark(hour, "n"));
  for (let hour = 1; hour < 100; hour++) other.add(mark(hour, "n"));
  other.add(mark(50, "late"));
  const differs = digest.differsAt(other);
  const where = Array.from({ length: 101 }, (_, hour) => hour).filter((hour) => differs(mark(hour, "").time));
  assert.deepEqual(where, [0, 50]);
});

Deno.test("a digest of ids from many years stays short, and can be compared with a short one", () => {
  const digest = IdDigest.empty();
  const other = digest.emptyCopy();
  for (let hour = 0; hour < 100_000; hour += 7) digest.add(mark(hour, "n"));
  other.add(mark(0, "n"));
  assert(digest.toString().length < 20_000, `${digest.toString().length} characters`);
  const differs = digest.differsAt(other);
  assert(differs(mark(0, "").time) && differs(mark(99_999, "").time));
});

Deno.test("text that is not a digest is refused", () => {
  for (const text of ["", "x", "12345678 5", "12345678 13 2026", "12345678 13 2026-05-08T12=1,0", "g 13"]) {
    assert.throws(() => IdDigest.parse(text), /it is not a digest/, text);
  }
});
