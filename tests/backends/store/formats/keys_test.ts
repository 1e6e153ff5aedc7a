/** The keys of format 8 keep their windows in the migration. */
import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { openRawBus } from "../../../../lib/backends/open_raw.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { STORES, unpackSample } from "./sample.ts";

const HOUR_MS = 3_600_000;

for (const store of STORES) {
  Deno.test(`a ${store} of format 8 keeps the key of a webhook for four days, and no other`, async () => {
    using directory = temporaryDirectory();
    const { address, file } = unpackSample(8, store, directory.path);
    const keys = [["live", 1, 95], ["expired", 1, 97], ["short", 0, 1]] as const;
    {
      using sql = new DatabaseSync(file);
      const insert = sql.prepare("INSERT INTO keys SELECT 'hook', ?, id, ?, ? FROM keys LIMIT 1");
      for (const [name, long, ageHours] of keys) insert.run(name, long, Date.now() - ageHours * HOUR_MS);
    }
    await using bus = await openRawBus(address, { log: () => {} });
    const results = await Array.fromAsync(keys, ([key]) => bus.publish("hook", "", { key }));
    assert.deepEqual(results.map(({ duplicate }) => duplicate), [true, undefined, undefined]);
  });
}
