/** Builds the Nix flake of a release with Nix. A small flake stands in for Nixpkgs, which a test cannot download. */
import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { PACKAGE_METADATA } from "../../../tools/release/about.ts";
import { ROOT } from "../../../tools/release/program.ts";
import { run } from "../../../tools/release/unpack.ts";
import { within } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { writeRelease } from "./signed_release.ts";

const NIXPKGS = fileURLToPath(new URL("tests/integration/packages/nixpkgs", ROOT));

/** Runs a subcommand of Nix with a store in a directory, and returns its output. */
async function nix(directory: string, subcommand: string, ...args: readonly string[]): Promise<string> {
  const options = ["--override-input", "nixpkgs", `path:${NIXPKGS}`, "--no-write-lock-file", "--impure"];
  const command = new Deno.Command("nix", {
    args: [subcommand, ...options, ...args],
    env: {
      HOME: directory,
      NIX_STORE_DIR: `${directory}/store`,
      NIX_STATE_DIR: `${directory}/state`,
      NIX_LOG_DIR: `${directory}/log`,
      NIX_CONF_DIR: directory,
      NIX_CONFIG: "experimental-features = nix-command flakes\nsandbox = false\nsubstituters =\nbuild-users-group =",
    },
    stdin: "null",
  });
  const { success, stdout, stderr } = await within(command.output(), `the end of nix ${subcommand}`);
  assert(success, new TextDecoder().decode(stderr));
  return new TextDecoder().decode(stdout);
}

Deno.test("the Nix flake has a package for each system of Nixpkgs, and its ollie runs", async () => {
  using directory = temporaryDirectory();
  const path = Deno.realPathSync(directory.path);
  Deno.mkdirSync(`${path}/flake`);
  Deno.copyFileSync(`${await writeRelease(path)}/flake.nix`, `${path}/flake/flake.nix`);
  const flake = `path:${path}/flake`;

  const names = "builtins.mapAttrs (_: packages: packages.ollie.name)";
  const name = `ollie-${PACKAGE_METADATA.version}`;
  assert.deepEqual(JSON.parse(await nix(path, "eval", "--json", "--apply", names, `${flake}#packages`)), {
    "aarch64-darwin": name,
    "aarch64-linux": name,
    "x86_64-linux": name,
  });

  const ollie = `${path}/result/bin/ollie`;
  await nix(path, "build", "--out-link", `${path}/result`, flake);
  const { stdout } = await new Deno.Command("patchelf", { args: ["--print-interpreter", ollie] }).output();
  assert.equal(new TextDecoder().decode(stdout), `${Deno.realPathSync(`${path}/result`)}/loader\n`);
  assert.equal(await nix(path, "run", flake, "--", "--version"), `ollie ${PACKAGE_METADATA.version}\n`);
  const completions = Array.from(Deno.readDirSync(`${path}/result/share/completions`), ({ name }) => name);
  assert.deepEqual(completions.sort(), ["_ollie", "ollie.bash", "ollie.fish"]);
  assert.match(Deno.readTextFileSync(`${path}/result/share/licenses/ollie/THIRD_PARTY_NOTICES`), /the Deno authors/);

  // Nix makes its files read-only, so that only root could remove them.
  await run("chmod", "-R", "u+w", `${path}/store`);
});
