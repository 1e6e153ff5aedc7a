/** A file that changes while another caller waits for its lock. */
import assert from "node:assert/strict";
import { openLocked, readLocked, writeLocked } from "../../../lib/platform/files/locked_file.ts";
import { PRIVATE_FILE } from "../../../lib/platform/files/writer.ts";
import { DEADLINE_MS } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const CHANGES: Record<string, [change: (path: string) => void, text: string | undefined]> = {
  "the new file when the lock's holder replaces it": [
    (path) => writeLocked(path, "new", PRIVATE_FILE, "replace").close(),
    "new",
  ],
  "no file when the lock's holder removes it": [(path) => Deno.removeSync(path), undefined],
};

for (const [name, [change, text]] of Object.entries(CHANGES)) {
  Deno.test(`openLocked returns ${name}`, async () => {
    using directory = temporaryDirectory();
    const path = `${directory.path}/file`;
    const held = writeLocked(path, "old", PRIVATE_FILE, "create");
    const opening = openLocked(path, DEADLINE_MS);
    change(path);
    held.close();
    using file = await opening;
    assert.equal(file && readLocked(file), text);
  });
}
