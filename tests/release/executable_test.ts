/**
 * The permissions of the executable, and its embedded packages: exactly those that it uses, in the versions that the
 * tests use.
 */
import assert from "node:assert/strict";
import project from "../../deno.json" with { type: "json" };
import { ENTRY, LATE_MODULES, PERMISSIONS, ROOT } from "../../tools/release/executable.ts";
import { temporaryDirectory } from "../temporary.ts";

/** Returns the packages of a lock by name and version, with their digests. */
function packagesOf(lock: string): Record<string, { integrity: string }> {
  return JSON.parse(Deno.readTextFileSync(new URL(lock, ROOT))).npm ?? {};
}

Deno.test("ollie from its source has the permissions of the executable", () => {
  assert.equal(project.tasks.ollie.command, ["deno run", ...PERMISSIONS, ENTRY].join(" "));
});

Deno.test("the executable has the modules that are only imported on request", () => {
  for (const module of ["lib/cli/commands/sub.ts", "lib/cli/commands/hub/worker.ts", "lib/backends/nats/nats_bus.ts"]) {
    assert(LATE_MODULES.includes(module), module);
  }
});

Deno.test("the lock of the executable has every package that it uses, and no other", async () => {
  using directory = temporaryDirectory();
  // Deno 2.9 does not apply a frozen lock to the modules of --include when it compiles. Here it adds the missing
  // packages to the lock.
  const lock = `${directory.path}/deno.lock`;
  Deno.copyFileSync(new URL("tools/release/deno.lock", ROOT), lock);
  const { success, stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["cache", "--quiet", "--no-config", `--lock=${lock}`, ENTRY, ...LATE_MODULES],
    cwd: ROOT,
    env: { NO_COLOR: "1" },
  }).output();
  assert(success, new TextDecoder().decode(stderr));
  // Older Deno releases add the types of Node, which no executable has.
  const used = Object.keys(packagesOf(lock)).filter((name) => !/^(@types\/node|undici-types)@/.test(name));
  assert.deepEqual(used, Object.keys(packagesOf("tools/release/deno.lock")), "copy the packages from deno.lock");
});

Deno.test("the lock of the executable has the same packages as that of the tests", () => {
  const tested = packagesOf("deno.lock");
  for (const [name, { integrity }] of Object.entries(packagesOf("tools/release/deno.lock"))) {
    assert.equal(integrity, tested[name]?.integrity, `${name} in tools/release/deno.lock is not that of deno.lock`);
  }
});
