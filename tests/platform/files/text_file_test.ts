/** The reader of the text files that users name. */
import assert from "node:assert/strict";
import { MAX_TEXT_FILE_BYTES, readFileText, readTrustedFile } from "../../../lib/platform/files/text_file.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("a text file may be as large as the limit, and no larger", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/file`;
  const text = "a".repeat(MAX_TEXT_FILE_BYTES);
  Deno.writeTextFileSync(path, text);
  assert(await readTrustedFile(path) === text);
  Deno.writeTextFileSync(path, "a", { append: true });
  await assert.rejects(readTrustedFile(path), /it is larger than 32\.0 MiB/);
});

Deno.test("a text keeps its characters and loses its byte order mark when it arrives byte by byte", async () => {
  const bytes = [...new TextEncoder().encode("\ufeffpäss 🔑\r\n")];
  const text = await readFileText((buffer) => {
    const next = bytes.splice(0, 1);
    buffer.set(next);
    return next.length || null;
  });
  assert.equal(text, "päss 🔑\r\n");
});
