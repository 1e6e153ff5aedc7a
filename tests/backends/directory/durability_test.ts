/** The model of durability on a directory. */
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { chooseCases } from "../../support/slow_cases.ts";
import { exists } from "../../support/temporary.ts";
import { checkDurability } from "../store/durability_model.ts";

Deno.test("a directory stores each event once, and syncs it on request before it answers, whatever fails", async () => {
  await checkDurability({
    faults: ["insertion", "locked", "full disk", "no memory", "lost sync", "recovered sync", "file sync", "rename"],
    open: (path) => new DirectoryBus(path),
    isSynced: (disk, path, id) =>
      exists(`${path}/events/${id}`) &&
      ["events", "headers"].every((part) => disk.hasSyncedFile(`${path}/${part}/${id}`)),
    isReceiptSynced: (disk, id) => disk.hasSyncedReceipt(id),
  }, chooseCases({ quick: 5, slow: 10 }));
});
