/** Recurring events whose process is interrupted at each step. */
import assert from "node:assert/strict";
import { DuePublisher } from "../../../../lib/backends/directory/delayed/due_publisher.ts";
import { prune } from "../../../../lib/backends/directory/mod.ts";
import { listNames, readPayloads } from "../../../backends/directory/bus_files.ts";
import { add, listFiles, tick } from "../../../backends/directory/recurring_events.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/**
 * Runs an action, and interrupts it before one of its changes of files.
 *
 * @param step the number of changes before the interruption
 * @param interrupt returns whether the process is killed there. Then all its further changes fail
 * @returns whether the action had so many changes
 */
async function interrupted(step: number, interrupt: () => boolean, action: () => Promise<unknown>): Promise<boolean> {
  const { openSync, renameSync, removeSync, mkdirSync } = Deno;
  const originals = { openSync, renameSync, removeSync, mkdirSync };
  let changes = 0;
  let isKilled = false;
  for (const [name, original] of Object.entries(originals)) {
    Reflect.set(Deno, name, (...args: unknown[]) => {
      if (changes++ === step) isKilled = interrupt();
      if (isKilled) throw new Error("killed");
      return Reflect.apply(original, Deno, args);
    });
  }
  try {
    await action();
  } finally {
    Object.assign(Deno, originals);
  }
  return changes > step;
}

Deno.test("an occurrence is published once wherever a process is killed, even if its event is removed", async () => {
  for (const restart of ["02T03:01", "09T12:00"]) {
    for (let step = 0;; step++) {
      using directory = temporaryDirectory();
      const { path } = directory;
      const { id } = await add(path, "01T12:00", "1", { headers: { a: "b" } });
      if (!await interrupted(step, () => true, () => tick(path, "02T03:00"))) break;
      const before = listNames(path);
      for (const name of before) Deno.removeSync(`${path}/events/${name}`);
      assert.deepEqual(await tick(path, restart), []);
      assert.deepEqual(readPayloads(path), before.length === 1 && restart === "02T03:01" ? [] : ["1"], `step ${step}`);
      await tick(path, "20T03:00");
      assert.equal(listFiles(`${path}/later/recurring/${id}`).length, 3);
    }
  }
});

Deno.test("a cancel ends the series at each step of an occurrence", async () => {
  for (let step = 0;; step++) {
    using directory = temporaryDirectory();
    const { path } = directory;
    const { id } = await add(path, "01T12:00");
    await using other = new DuePublisher(path);
    let published: string[] = [];
    let cancelling: Promise<boolean> | undefined;
    const cancel = () => {
      cancelling = other.delayed.recurring.cancel(id);
      published = listNames(path);
      return false;
    };
    if (!await interrupted(step, cancel, async () => assert.deepEqual(await tick(path, "02T03:00"), []))) break;
    assert(await cancelling);
    await tick(path, "09T03:00");
    assert.deepEqual([listNames(path), listFiles(`${path}/later/recurring`)], [published, []], `step ${step}`);
  }
});

Deno.test("prune removes what a publisher leaves that is killed while it adds an event", async () => {
  for (let step = 0;; step++) {
    using directory = temporaryDirectory();
    const { path } = directory;
    if (!await interrupted(step, () => true, () => add(path, "01T12:00").catch(() => {}))) break;
    const { id } = await add(path, "01T12:00");
    const recurring = `${path}/later/recurring`;
    for (const name of listFiles(recurring)) Deno.utimeSync(`${recurring}/${name}`, 0, 0);
    await prune(path, { keep: 1 });
    assert.deepEqual(listFiles(recurring), [id]);
  }
});
