/** The model of durability on a SQLite bus. */
import { SqliteBus } from "../../../lib/backends/mod.ts";
import { chooseCases } from "../../support/slow_cases.ts";
import { checkDurability } from "../store/durability_model.ts";

Deno.test("a SQLite bus stores each event once and syncs it on request before it answers, whatever fails", async () => {
  await checkDurability({
    faults: ["insertion", "locked", "full disk", "no memory", "lost sync", "recovered sync"],
    open: (path) => new SqliteBus(path),
    isSynced: (disk, _path, id) => disk.hasSyncedRow(id),
    // The progress of a producer is stored in the row of its event.
    isReceiptSynced: (disk, id) => disk.hasSyncedReceipt(id) || disk.hasSyncedRow(id),
  }, chooseCases({ quick: 6, slow: 12 }));
});
