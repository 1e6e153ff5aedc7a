/** The names of the archives that users download. Scripts that install Ollie depend on them. */
import assert from "node:assert/strict";
import { getArchiveName, getDirectoryName, TARGETS } from "../../tools/release/targets.ts";

Deno.test("there is an archive for Linux and macOS on x64 and arm64, and for Windows on x64", () => {
  assert.deepEqual(
    TARGETS.map((target) => [getArchiveName(target), `${getDirectoryName(target)}/${target.executable}`]),
    [
      ["ollie-x86_64-unknown-linux-gnu.tar.gz", "ollie-x86_64-unknown-linux-gnu/ollie"],
      ["ollie-aarch64-unknown-linux-gnu.tar.gz", "ollie-aarch64-unknown-linux-gnu/ollie"],
      ["ollie-x86_64-apple-darwin.tar.gz", "ollie-x86_64-apple-darwin/ollie"],
      ["ollie-aarch64-apple-darwin.tar.gz", "ollie-aarch64-apple-darwin/ollie"],
      ["ollie-x86_64-pc-windows-msvc.zip", "ollie-x86_64-pc-windows-msvc/ollie.exe"],
    ],
  );
});
