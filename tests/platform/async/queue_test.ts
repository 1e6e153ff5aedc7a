import assert from "node:assert/strict";
import * as fc from "fast-check";
import { Queue } from "../../../lib/platform/async/queue.ts";

Deno.test("property: a queue returns its items in order", async () => {
  await fc.assert(fc.property(fc.array(fc.option(fc.nat()), { maxLength: 200 }), (steps) => {
    const queue = new Queue<number>();
    const model: number[] = [];
    for (const step of steps) {
      if (step === null) assert.equal(queue.shift(), model.shift());
      else {
        queue.push(step);
        model.push(step);
      }
      assert.equal(queue.size, model.length);
      assert.equal(queue.last, model.at(-1));
    }
  }));
});
