import assert from "node:assert/strict";
import { ArrivalLog } from "../../../../lib/backends/directory/arrivals/log.ts";
import { nameAt } from "../bus_files.ts";

Deno.test("the log drops names that all readers have passed, and the other names keep their positions", () => {
  const log = new ArrivalLog();
  const reader = { position: 0 };
  for (let i = 0; i < 100_000; i++) {
    assert.equal(log.push(`${i}`), i);
    // Sometimes the reader is far behind.
    if (i % 5000 === 0) reader.position = i;
    log.trim([reader, { position: Infinity }]);
    assert.equal(log.at(reader.position), `${reader.position}`);
  }
  assert.equal(log.end, 100_000);
  assert.equal(log.from(reader.position).length, 100_000 - reader.position);
  assert(log.size < 15_000, `${log.size} names are held for a reader that is 5,000 behind at most`);
  log.clear();
  assert.equal(log.push("next"), 100_000);
});

Deno.test("the log finds each name, also one that arrived late, and no name that it lacks", () => {
  const log = new ArrivalLog();
  // Every tenth event arrives late, by up to 3000 others.
  const names = Array.from(
    { length: 5000 },
    (_, i) => nameAt(i % 10 === 0 ? Math.max(0, i - i * 7 % 3000) : i, `n.${i}`),
  );
  for (const name of names) log.push(name);
  for (const [position, name] of names.entries()) assert.equal(log.positionOf(name), position);
  for (const name of [nameAt(17), nameAt(4999, "n"), nameAt(9000)]) assert.equal(log.positionOf(name), undefined);
});
