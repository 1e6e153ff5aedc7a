/** The cost of matching one event against many filters. */
import { FilterTree } from "../../lib/backends/mod.ts";
import { measureMs, type Row, runInterleaved } from "./measure.ts";

const ROUNDS = 9;

/** Returns a function that times the match of one topic in microseconds, when ten of a number of filters match it. */
function prepareMatch(filters: number): () => Promise<number> {
  const tree = new FilterTree<number>();
  const matching = ["a.b.c", "*.b.c", "a.*.c", "a.b.*", "*.*.c", "a.*.*", "*.*.*", "a.>", "*.b.>", ">"];
  matching.forEach((filter, i) => tree.add(filter, i));
  for (let i = matching.length; i < filters; i++) {
    tree.add([`x${i}.b.c`, `a.x${i}.c`, `a.b.x${i}`, `*.x${i}.>`, `x${i % 100}.*.y${i}`][i % 5], i);
  }
  return async () =>
    await measureMs(() => {
      for (let i = 0; i < 20_000; i++) if (tree.match("a.b.c").size !== 10) throw new Error("ten should match");
    }) / 20;
}

/**
 * Returns the time in milliseconds for an event that shares each segment but the last with 2,048 filters: all
 * combinations of wildcards that a bus accepts.
 */
async function measureWorstCaseMatch(): Promise<number> {
  const tree = new FilterTree<number>();
  for (let i = 0; i < 2048; i++) {
    const first = Array.from({ length: 11 }, (_, bit) => (i >> bit) & 1 ? "*" : "a");
    tree.add([...first, `x${i}`].join("."), i);
  }
  const topic = Array(12).fill("a").join(".");
  const [milliseconds] = await runInterleaved(ROUNDS, () =>
    measureMs(() => {
      for (let i = 0; i < 100; i++) if (tree.match(topic).size !== 0) throw new Error("none should match");
    }));
  return milliseconds / 100;
}

/** Compares the same matches among 100 filters and among 100,000, and measures filters that are chosen to be slow. */
export async function benchFilters(): Promise<Row[]> {
  const [few, many] = await runInterleaved(ROUNDS, prepareMatch(100), prepareMatch(100_000));
  return [
    { label: "one event, 100,000 filters, 10 of which match", unit: "µs", value: many, baseline: ["100 filters", few] },
    { label: "one event, 2,048 filters that are chosen to be slow", unit: "ms", value: await measureWorstCaseMatch() },
  ];
}
