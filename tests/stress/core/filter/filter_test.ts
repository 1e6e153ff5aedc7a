/** The worst case of filters with several wildcards. */
import assert from "node:assert/strict";
import { checkFilter } from "../../../../lib/core/filter/filter.ts";

Deno.test("fewer than 8,192 starts of valid filters with several wildcards accept one topic", () => {
  for (const ways of [["a", "*"], ["a:a", "a:*", "*"], ["a:a:a:a", "a:a:a:*", "a:a:*", "a:*", "*"]]) {
    let count = 0;
    let starts = ways;
    for (let depth = 1; depth < 20; depth++) {
      starts = starts.flatMap((start) => ways.map((way) => `${start}.${way}`)).filter(isValid);
      count += starts.filter((start) => start.split("*").length > 2).length;
    }
    assert(count > 1000 && count < 8192, `${count} for ${ways[0]}`);
  }
});

function isValid(filter: string): boolean {
  try {
    checkFilter(filter);
    return true;
  } catch {
    return false;
  }
}
