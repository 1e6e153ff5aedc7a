/** A publisher replaces no event of another one, even if a clock is wrong. */
import assert from "node:assert/strict";
import { DirectoryPublisher } from "../../../../../lib/backends/directory/publish/publisher.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";
import { clockFrom, listNames, MOMENT } from "../../../../backends/directory/bus_files.ts";

Deno.test("a publisher whose clock is behind replaces no event of another one", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using ahead = new DirectoryPublisher(path, { clock: clockFrom(MOMENT + 1000n) });
  await using behind = new DirectoryPublisher(path, { clock: clockFrom(MOMENT) });
  const texts: string[] = [];
  const publish = async (publisher: DirectoryPublisher, text: string) => {
    texts.push(text);
    await publisher.publish("n", text);
  };
  for (let i = 0; i < 500; i++) await publish(ahead, `ahead ${i}`);
  // The names after the first thousand are taken.
  for (let i = 0; i < 1500; i++) await publish(behind, `behind ${i}`);
  const stored = listNames(path).map((name) => Deno.readTextFileSync(`${path}/events/${name}`));
  assert.deepEqual(stored.sort(), texts.sort());
});
