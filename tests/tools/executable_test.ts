/** The bundle that the executable embeds. */
import assert from "node:assert/strict";
import project from "../../deno.json" with { type: "json" };
import { BUNDLE, ENTRY, getBundleArguments, PERMISSIONS, ROOT } from "../../tools/release/program.ts";
import { Running } from "../support/ollie.ts";
import { temporaryDirectory } from "../support/temporary.ts";

Deno.test("ollie from its source has the permissions of the executable", () => {
  assert.equal(project.tasks.ollie.command, ["deno run", ...PERMISSIONS, ENTRY].join(" "));
});

/** Returns the code that a module of the bundle loads before it starts. */
function readCode(entry: string): string {
  const names = new Set([entry]);
  let all = "";
  for (const name of names) {
    const code = Deno.readTextFileSync(`${BUNDLE}/${name}`);
    for (const [, imported] of code.matchAll(/(?:from |import |import\([^"(]*)"\.\/(.+\.js)"/g)) names.add(imported);
    all += code;
  }
  return all;
}

Deno.test("ollie pub and ollie sub load no package from the bundle", () => {
  const hasPackage = (entry: string) => readCode(entry).includes("// npm:");
  assert.deepEqual(["cli.js", "lib-cli-commands-sub.js"].map(hasPackage), [false, false]);
  assert.deepEqual(["lib-backends-nats-mod.js", "lib-backends-redis-mod.js"].map(hasPackage), [true, true]);
});

Deno.test("a stack trace of the bundle names the function, the file and the line of the source", async () => {
  const fault = `Deno.permissions.revokeSync = ({ name }) => name === "run" || null.fault`;
  using directory = temporaryDirectory();
  await using stat = new Running([
    Deno.execPath(),
    "run",
    `--preload=data:text/javascript;base64,${btoa(fault)}`,
    ...getBundleArguments(BUNDLE),
    "stat",
    directory.path,
  ]);
  const trace = (await stat.stderr.rest()).join("\n");
  const [, path, line] = /at dropPermissionsExcept \(.*\/(lib\/.*\.ts):(\d+):/.exec(trace) ?? assert.fail(trace);
  assert.match(Deno.readTextFileSync(new URL(path, ROOT)).split("\n")[Number(line) - 1], /revokeSync/);
});
