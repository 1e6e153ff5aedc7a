/** The commands that run tests, in a new checkout with a few tests of its own. */
import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { dirname } from "node:path";
import { ROOT } from "../../../tools/release/program.ts";
import { shell } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const PASSING = 'Deno.test("passes", () => {});';
const FAILING = 'Deno.test("fails", () => { throw new Error("the reason"); });';

/** @param tests the source of each file, by its path below `tests` */
function createCheckout(tests: Record<string, string>) {
  const directory = temporaryDirectory();
  const { path } = directory;
  for (const part of ["cli.ts", "mod.ts", "deno.json", "deno.lock", "package.json", "lib", "tools", "tests/support"]) {
    cpSync(new URL(part, ROOT), `${path}/${part}`, { recursive: true });
  }
  for (const [file, source] of Object.entries(tests)) {
    Deno.mkdirSync(dirname(`${path}/tests/${file}`), { recursive: true });
    Deno.writeTextFileSync(`${path}/tests/${file}`, source);
  }
  const deno = (args: string) => shell(`env -u OLLIE "$deno" ${args}`, { cwd: path, env: { deno: Deno.execPath() } });
  return { ...directory, deno };
}

Deno.test("deno test runs each quick test once, and a slower one only by its path", async () => {
  const slower = ["slow", "system", "integration", "stress"].map((folder) => [`${folder}/a_test.ts`, FAILING]);
  using checkout = createCheckout({ "cli/a_test.ts": PASSING, ...Object.fromEntries(slower) });
  assert.match((await checkout.deno("test -A")).stdout, /^ok \| 1 passed/m);
  assert.match((await checkout.deno("test -A tests/system/a_test.ts")).stdout, /^FAILED \| 0 passed \| 1 failed/m);
});

Deno.test("a test of the command line runs the current source, without a build by hand", async () => {
  const source = 'import { succeed } from "../support/ollie.ts"; console.log(await succeed("--version"));';
  using checkout = createCheckout({ "cli/a_test.ts": source + PASSING });
  const file = `${checkout.path}/lib/platform/runtime/version.ts`;
  for (const version of ["7.7.7", "8.8.8"]) {
    Deno.writeTextFileSync(file, Deno.readTextFileSync(file).replace(/"\d+\.\d+\.\d+"/, `"${version}"`));
    const { stdout, stderr } = await checkout.deno("test -A --no-check");
    assert(stdout.includes(version), stdout + stderr);
  }
});

Deno.test("deno task test fails for a failed test, a crash and a file without tests", async () => {
  using checkout = createCheckout({
    "cli/a_test.ts": PASSING,
    "cli/b_test.ts": FAILING,
    "slow/crash_test.ts": 'Deno.test("crashes", () => Deno.kill(Deno.pid, "SIGKILL"));',
    "slow/empty_test.ts": "",
    "slow/sound_test.ts": PASSING,
  });
  const { code, stdout } = await checkout.deno("task test tests");
  assert.match(stdout, /the reason.*^FAILED \| 2 passed \| 3 failed/ms);
  assert.equal(code, 1);
  assert.match((await checkout.deno("task test tests/renamed_test.ts")).stderr, /cannot find tests in tests\/renamed/);
});
