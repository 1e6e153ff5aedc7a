/** Installs the executable with the install script of a release, which checks its signature. */
import assert from "node:assert/strict";
import { PACKAGE_METADATA } from "../../../tools/release/about.ts";
import { within } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { writeRelease } from "./signed_release.ts";

Deno.test("the install script of a signed release installs an executable that runs", async () => {
  using directory = temporaryDirectory();
  const files = await writeRelease(directory.path);
  const bin = `${directory.path}/bin`;
  const { stdout, stderr } = await within(
    new Deno.Command("sh", {
      args: ["-ec", 'sh "$0/install.sh"; ollie --version; ollie pub -d red ./bus color; ollie sub -f text bus', files],
      cwd: directory.path,
      env: { BIN_DIR: bin, PATH: `${bin}:${Deno.env.get("PATH")}` },
      stdin: "null",
    }).output(),
    "the end of install.sh",
  );
  const text = new TextDecoder();
  assert.equal(text.decode(stderr), "");
  assert.equal(text.decode(stdout), `installed ${bin}/ollie\nollie ${PACKAGE_METADATA.version}\ncolor red\n`);
});
