/** The workflows of the repository: each task, program and version that they name exists. */
import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import project from "../../../deno.json" with { type: "json" };
import { ROOT } from "../../../tools/release/program.ts";
import { TARGETS } from "../../../tools/release/targets.ts";
import { within } from "../../support/deadline.ts";
import { exists } from "../../support/temporary.ts";

const NAMES = Array.from(Deno.readDirSync(new URL(".github/workflows", ROOT)), ({ name }) => name);

function read(path: string): string {
  return Deno.readTextFileSync(new URL(path, ROOT));
}

/** Returns all matches of a pattern's first group. */
function* find(text: string, pattern: RegExp): Iterable<string> {
  for (const [, found] of text.matchAll(pattern)) yield found;
}

Deno.test("the workflows name the project's own tasks, programs and version of Deno", () => {
  const [newest] = find(read(".ci/run"), /^DENO=(\S+)$/gm);
  for (const name of NAMES) {
    const text = read(`.github/workflows/${name}`);
    for (const task of find(text, /deno task (\S+)/g)) assert(Object.hasOwn(project.tasks, task), `${name}: ${task}`);
    for (const path of find(text, /(\S+\.ts|\.ci\/run|\.\/\S+\.yml)\b/g)) {
      assert(exists(fileURLToPath(new URL(path, ROOT))), `${name}: ${path}`);
    }
    for (const version of find(text, /deno-version: (\S+)/g)) assert.equal(version, newest, name);
  }
});

Deno.test("the nightly workflow and the release run all tests", () => {
  assert.match(read(".github/workflows/ci.yml"), /if: inputs\.all\s+run: \.ci\/run all\n/);
  for (const name of ["nightly.yml", "release.yml"]) {
    assert.match(read(`.github/workflows/${name}`), /uses: \S+\/ci\.yml\s+with:\s+all: true\n/, name);
  }
});

Deno.test("every executable is tested on its own system before it is released", () => {
  const tried = [...find(read(".github/workflows/release.yml"), /target: (\S+) \}/g)];
  assert.deepEqual(tried, TARGETS.map(({ triple }) => triple));
});

Deno.test("actionlint finds no mistake in the workflows", async () => {
  const args = NAMES.map((name) => `.github/workflows/${name}`);
  const command = new Deno.Command("actionlint", { args, cwd: ROOT, env: { NO_COLOR: "1" } });
  const { code, stdout, stderr } = await within(command.output(), "the end of actionlint", 600_000);
  assert.equal(code, 0, new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr));
});
