/** Gaps among tens of thousands of events. */
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import type { GapError } from "../../../../mod.ts";
import { make, readStored } from "../../../backends/directory/bus_files.ts";
import { until } from "../../../support/deadline.ts";
import { takeTexts } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import assert from "node:assert/strict";
import { pruneDirectory } from "../../../support/prune.ts";

Deno.test("a cursor that has received all removed events gets no gap error, however fast they came", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  const all = Array.from(
    { length: 12_000 },
    (_, i) => `2026-05-03T03:09:37,${String(i).padStart(9, "0")}+00:00_${i === 0 ? "rare" : "n"}`,
  );
  make(path, all, "");
  const read = (filter: string) => readStored(path, { cursor: `${directory.path}/${filter}` }, filter);
  assert.deepEqual([await read("n"), await read("rare"), await read(">")], [all.slice(1), [all[0]], all]);
  await pruneDirectory(path, { keep: 1 });
  assert.deepEqual([await read("n"), await read("rare"), await read(">")], [[], [], []]);
});

Deno.test("a live subscription reports events that were pruned before it found them", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const first = await bus.publish("n", "first");
  const gaps: GapError[] = [];
  await using events = bus.subscribe("n", { from: "start", onGap: (gap) => gaps.push(gap) });
  assert.deepEqual(await takeTexts(events, 1), ["first"]);
  // More events than the kernel's watch queue holds come and go while this process does nothing else.
  const program = `
    import { pruneDirectory } from ${JSON.stringify(new URL("../../../support/prune.ts", import.meta.url).href)};
    const [bus] = Deno.args;
    const second = Math.ceil(Date.now() / 1000) * 1000;
    const date = new Date(second).toISOString().slice(0, 19);
    for (let i = 0; i < 20_000; i++) {
      const name = \`\${date},\${String(i).padStart(9, "0")}+00:00_n\`;
      Deno.writeTextFileSync(\`\${bus}/tmp/\${name}\`, "");
      Deno.renameSync(\`\${bus}/tmp/\${name}\`, \`\${bus}/events/\${name}\`);
      if (i === 19_998) console.log(name);
    }
    // Events that are dated in the future count separately.
    while (Date.now() <= second + 1);
    await pruneDirectory(bus, { keep: 1 });
  `;
  const { success, stdout } = new Deno.Command(Deno.execPath(), {
    args: ["eval", "--quiet", "--no-check", program, directory.path],
    stderr: "inherit",
  }).outputSync();
  assert(success);
  const last = new TextDecoder().decode(stdout).trim();
  assert.notEqual(last, first.id);
  assert.deepEqual(await takeTexts(events, 1), [""]);
  // A subscription reports a gap to a subscriber that waits for an event.
  events.next();
  await until("the last gap", () => gaps.some((gap) => gap.until.id === last));
});
