/** Ollie's temporary files: it creates none where another user could have placed a file before. */
import assert from "node:assert/strict";
import { ollie } from "../support/ollie.ts";
import { temporaryDirectory } from "../support/temporary.ts";

Deno.test("ollie creates no file in the shared directory for temporary files", async () => {
  using bus = temporaryDirectory();
  using everybodys = temporaryDirectory();
  const env = { TMPDIR: everybodys.path };
  assert.equal((await ollie(["pub", "-d", "red", bus.path], { env })).code, 0);
  assert.equal((await ollie(["sub", bus.path], { env })).stdout, "red");
  assert.equal((await ollie(["--version"], { env })).code, 0);
  assert.deepEqual([...Deno.readDirSync(everybodys.path)], []);
});
