/** `ollie move` and `ollie backup` with one damaged page, for each kind of state that the sample buses have. */
import assert from "node:assert/strict";
import { FORMAT } from "../../../../lib/backends/store/format.ts";
import { STORES, unpackSample } from "../../../backends/store/formats/sample.ts";
import { dumpRows, erasePage, listPages } from "../../../support/damage.ts";
import { callOllie } from "../../../support/shared_process.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";

/** Copies a sample whose page is damaged. Returns the number of rows in each table of the copy, unless that fails. */
async function copySample(
  command: "move" | "backup",
  [sample, store]: readonly [Parameters<typeof unpackSample>[0], typeof STORES[number]],
  page?: number,
) {
  using directory = temporaryDirectory();
  const { address, file } = unpackSample(sample, store, directory.path);
  const pages = listPages(file);
  if (page !== undefined) erasePage(file, page);
  const target = `${directory.path}/copy`;
  const copy = command === "backup" && store === "directory" ? `${target}/work/groups.db` : target;
  const { code, stderr } = await callOllie([command, address, command === "move" ? `sqlite:${target}` : target]);
  if (code === 0) return { pages, counts: Object.entries(dumpRows(copy)).map(([name, rows]) => [name, rows.length]) };
  assert.match(stderr, /damaged|malformed/);
  assert(!exists(`${directory.path}/directory/moved-to`) && !exists(`${file}-run/moved-to`), stderr);
  assert(command === "move" || !exists(copy));
  return { pages };
}

for (
  const [command, store] of (["move", "backup"] as const).flatMap((command) =>
    STORES.map((store) => [command, store] as const)
  )
) {
  for (const sample of [FORMAT, `${FORMAT}-attempts`] as const) {
    Deno.test(`ollie ${command} copies all of the ${store} ${sample} or fails, whichever page is damaged`, async () => {
      const sound = await copySample(command, [sample, store]);
      assert(sound.counts !== undefined);
      const refused = new Set<string>();
      for (const { name, page } of sound.pages.filter(({ name }) => name !== "sqlite_schema")) {
        const { counts } = await copySample(command, [sample, store], page);
        if (counts === undefined) refused.add(name);
        else assert.deepEqual(counts, sound.counts, name);
      }
      const kinds = sample === FORMAT ? ["keys", "schedules", "sessions", "subscriptions", "shares"] : ["batches"];
      for (const name of ["groups", "jobs", "attempts", ...kinds]) assert(refused.has(name), name);
    });
  }
}
