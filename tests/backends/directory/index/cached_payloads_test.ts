/** The index caches small payloads. The files stay the truth, and their permissions hold. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { assumeConfinement } from "../../../support/confinement.ts";
import { pruneDirectory } from "../../../support/prune.ts";
import { storedTexts } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/** Publishes an event and enough empty ones for a page of the cache. Returns the path of its file. */
async function publish(path: string, payload: string): Promise<string> {
  await using bus = new DirectoryBus(path);
  const [{ id }] = await Promise.all(
    [payload, ...Array(300).fill("")].map((text) => bus.publish("a", text, { sync: false })),
  );
  return `${path}/events/${id}`;
}

async function replay(path: string): Promise<string[]> {
  await using bus = new DirectoryBus(path);
  return (await storedTexts(bus)).filter((text) => text !== "");
}

function isInIndex(path: string, text: string): boolean {
  return [...Deno.readDirSync(`${path}/index`)].some(({ name, isFile }) =>
    isFile && Deno.readTextFileSync(`${path}/index/${name}`).includes(text)
  );
}

Deno.test("a replay returns the present content of a file that was changed in place", async () => {
  using directory = temporaryDirectory();
  const file = await publish(directory.path, "half");
  assert.deepEqual(await replay(directory.path), ["half"]);
  Deno.writeTextFileSync(file, " and the rest", { append: true });
  assert.deepEqual(await replay(directory.path), ["half and the rest"]);
});

Deno.test("an index that a group shares has no payload that the group may not read, or that was removed", async () => {
  using _confinement = assumeConfinement();
  using directory = temporaryDirectory();
  const { path } = directory;
  Deno.chmodSync(path, 0o770);
  await publish(path, "for the group");
  Deno.chmodSync(await publish(path, "for the owner"), 0o600);
  await replay(path);
  assert.deepEqual([isInIndex(path, "for the group"), isInIndex(path, "for the owner")], [true, false]);
  await pruneDirectory(path, { keep: 0 });
  assert(!isInIndex(path, "for the group"));
});
