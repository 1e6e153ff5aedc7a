/** Events that depend on the ledger of a directory, whose process is interrupted at each step. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { realTime } from "../../../../lib/platform/time/clock.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { pruneDirectory } from "../../../support/prune.ts";
import { listNames, readPayloads } from "../../../backends/directory/bus_files.ts";
import { add, listFiles, tick } from "../../../backends/directory/recurring_events.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/**
 * Runs an action that is killed before one of its changes of files: that one and all further ones fail.
 *
 * @param step the number of changes before the kill
 * @returns whether the action had so many changes
 */
async function killAt(step: number, action: () => Promise<unknown>): Promise<boolean> {
  const { openSync, renameSync, removeSync, mkdirSync } = Deno;
  const originals = { openSync, renameSync, removeSync, mkdirSync };
  let changes = 0;
  for (const [name, original] of Object.entries(originals)) {
    Reflect.set(Deno, name, (...args: unknown[]) => {
      if (changes++ >= step) throw new Error("killed");
      return Reflect.apply(original, Deno, args);
    });
  }
  await action().catch(() => {});
  Object.assign(Deno, originals);
  return changes > step;
}

/** Dates the files that a killed process has left so that they count as abandoned. */
async function afterHours<Result>(action: () => Promise<Result>): Promise<Result> {
  const { now } = Date;
  const later = () => now() + 2 * 3_600_000;
  using _programClock = replaceMethod(Date, "now", later);
  using _realClock = replaceMethod(realTime, "dateNow", later);
  return await action();
}

Deno.test("an occurrence is published once wherever a process is killed, even if its event is removed", async () => {
  for (let step = 0;; step++) {
    using directory = temporaryDirectory();
    const { path } = directory;
    await add(path, "01T12:00", "1", { headers: { a: "b" } });
    if (!await killAt(step, () => tick(path, "02T03:00"))) break;
    const before = listNames(path);
    for (const name of before) Deno.removeSync(`${path}/events/${name}`);
    await tick(path, "02T03:01");
    assert.deepEqual(readPayloads(path), before.length === 1 ? [] : ["1"], `step ${step}`);
  }
});

const PRODUCER = { id: "p", sequence: 0, oldest: 0 };
const COPY = { time: "2020-05-08T12:34:56Z", headers: { a: "b" } };

for (
  const [kind, options] of Object.entries(
    {
      "a key": { key: "k", keyForMs: 4 * 86_400_000, headers: { a: "b" } },
      "a producer": { producer: PRODUCER, headers: { a: "b" } },
      "a key and a time": { key: "k", keyForMs: 4 * 86_400_000, ...COPY },
    } as const,
  )
) {
  for (const isPruned of [false, true]) {
    const name = `an event with ${kind} is stored once wherever its process is killed${isPruned ? ", and pruned" : ""}`;
    Deno.test(name, async () => {
      for (let step = 0;; step++) {
        using directory = temporaryDirectory();
        const { path } = directory;
        const publish = async (options: Parameters<DirectoryBus["publish"]>[2], payload = "1") => {
          await using bus = new DirectoryBus(path);
          await bus.publish("n", payload, options);
        };
        await publish({ key: "earlier" }, "0");
        if (!await killAt(step, () => publish(options))) break;
        await afterHours(async () => {
          if (isPruned) await pruneDirectory(path, {});
          await publish(options);
          assert.deepEqual(readPayloads(path).sort(), ["0", "1"], `step ${step}`);
          await pruneDirectory(path, {});
        });
        assert.deepEqual([listFiles(`${path}/tmp`), listFiles(`${path}/headers`).length], [[], 1], `step ${step}`);
      }
    });
  }
}
