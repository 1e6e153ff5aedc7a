/** When the answer to a job counts as recorded. */
import assert from "node:assert/strict";
import { type JobAnswer, RawJob } from "../../../lib/core/work/job.ts";

Deno.test("each call of an answer fails while the group cannot record it, and the next one tries again", async () => {
  const recorded: JobAnswer[] = [];
  let isFull = true;
  const job = new RawJob({ id: "1", time: "", topic: "n", payload: new Uint8Array() }, {
    group: "g",
    attempt: 1,
    signal: new AbortController().signal,
    answer: (answer) =>
      isFull ? Promise.reject(new Error("the disk is full")) : Promise.resolve(void recorded.push(answer)),
    extend: () => Promise.resolve(),
  });
  await Promise.all([job.ack(), job.ack()].map((answering) => assert.rejects(answering, /the disk is full/)));
  isFull = false;
  await job.ack();
  assert.deepEqual(recorded, [{ type: "done" }]);
});
