/** A directory with `inotifywait`. */
import assert from "node:assert/strict";
import { Running, shell } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("inotifywait -m -e moved_to reports events that ollie publishes", async () => {
  using directory = temporaryDirectory();
  const env = { BUS: directory.path };
  await shell("ollie pub -d 0 $BUS first", { env });
  await using watch = new Running([
    "inotifywait",
    "-m",
    "-e",
    "moved_to",
    "--format",
    "%f",
    `${directory.path}/events`,
  ]);
  while (await watch.stderr.next() !== "Watches established.");
  await shell("ollie pub -d 1 $BUS color; printf 'a\\nb\\n' | ollie pub -l $BUS number", { env });
  const names = await watch.stdout.take(3);
  assert.deepEqual(names.map((name) => name?.slice(35)), ["_color", "_number", "_number"]);
  for (const name of names) assert.match(name ?? "", /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d,\d{9}\+00:00_/);
});
