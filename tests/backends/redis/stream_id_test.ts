/** The ids of entries in a Redis stream, and their times. */
import assert from "node:assert/strict";
import { decrementId, idToTime, isAfterId, timeToId } from "../../../lib/backends/redis/stream/id.ts";

Deno.test("an id can be converted to its time and back", () => {
  for (const [id, time] of [["1778243696123-0", "12:34:56.123000000Z"], ["1778243696123-42", "12:34:56.123000042Z"]]) {
    assert.equal(idToTime(id), `2026-05-08T${time}`);
    assert.equal(timeToId(`2026-05-08T${time}`), id);
  }
  // Another program has chosen this number.
  assert.equal(idToTime("1778243696123-18446744073709551615"), "2026-05-08T12:34:56.123999999Z");
});

Deno.test("ids are compared as numbers", () => {
  const ids = ["0-0", "0-1", "9-18446744073709551615", "10-2", "10-10", "1778243696123-0"];
  for (const [at, id] of ids.entries()) {
    for (const [otherAt, other] of ids.entries()) {
      assert.equal(isAfterId(id, other), at > otherAt, `${id} and ${other}`);
    }
  }
  assert.deepEqual(["10-2", "10-0", "0-0"].map(decrementId), ["10-1", "9-18446744073709551615", "0-0"]);
});
