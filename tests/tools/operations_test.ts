/** `deno task bench operations` marks the cells that cost more than three times another. */
import assert from "node:assert/strict";
import { type Cell, findExceeded } from "../../tools/bench/operations/cells.ts";

Deno.test("a cell is compared with the other interfaces of its bus, and with its own on the small bus", () => {
  const cells = ([
    ["SQLite", "small", "HTTP", 1],
    ["SQLite", "small", "9P", 3.1],
    ["SQLite", "large", "HTTP", 4],
    ["SQLite", "large", "9P", 9],
    ["NATS", "small", "HTTP", 50],
    ["NATS", "large", "HTTP", 10],
  ] as const).map(([store, size, interfaceName, ms]): Cell => ({ operation: "a", store, size, interfaceName, ms }));
  const marks = cells.map((cell) => findExceeded(cell, cells)?.ms);
  assert.deepEqual(marks, [undefined, 1, 1, undefined, undefined, undefined]);
});
