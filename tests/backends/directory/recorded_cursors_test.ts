/** The records in `cursors/`, from which `ollie doctor` knows the cursors of a bus. */
import assert from "node:assert/strict";
import { listRecordedCursors, recordCursor } from "../../../lib/backends/directory/recorded_cursors.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { make } from "./bus_files.ts";

Deno.test("a new record removes only the old records whose cursors are missing", () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/bus`;
  make(bus, []);
  const listRecords = () => Array.from(Deno.readDirSync(`${bus}/cursors`), ({ name }) => `${bus}/cursors/${name}`);
  const addCursor = (name: string) => {
    const path = `${directory.path}/${name}`;
    Deno.writeTextFileSync(path, "");
    recordCursor(bus, path);
    return path;
  };
  const [old, oldAndMissing] = [addCursor("old"), addCursor("old and missing")];
  for (const record of listRecords()) Deno.utimeSync(record, 1, 1);
  const missing = addCursor("missing");
  for (const path of [oldAndMissing, missing]) Deno.removeSync(path);
  const added = addCursor("added");
  assert.deepEqual(listRecords().map((record) => Deno.readTextFileSync(record)).sort(), [added, missing, old]);
  assert.deepEqual(listRecordedCursors(bus).map(({ path }) => path), [added, old]);
});
