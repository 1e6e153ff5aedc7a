/** The workflows of the repository: each task, program and version that they name exists, and a release resumes. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { fileURLToPath } from "node:url";
import project from "../../../deno.json" with { type: "json" };
import { ROOT } from "../../../tools/release/program.ts";
import { TARGETS } from "../../../tools/release/targets.ts";
import { within } from "../../support/deadline.ts";
import { shell } from "../../support/ollie.ts";
import { exists, temporaryDirectory } from "../../support/temporary.ts";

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
    for (const task of find(text, /deno(?:@\S+)? task (\S+)/g)) {
      assert(Object.hasOwn(project.tasks, task), `${name}: ${task}`);
    }
    for (const path of find(text, /(\S+\.ts|\S+\.sh|\.ci\/run|\.\/\S+\.yml)\b/g)) {
      assert(exists(fileURLToPath(new URL(path, ROOT))), `${name}: ${path}`);
    }
    for (const version of find(text, / deno(?:-version: |@)(\S+)/g)) assert.equal(version, newest, name);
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

/** The scripts of the workflow `release`, in its order. */
const SCRIPTS = [...find(read(".github/workflows/release.yml"), /run: (\S+\.sh)$/gm)];

/**
 * Runs the scripts against the stand-ins of `services.sh`, each in a new directory as a job has.
 *
 * @param build the content of this run's archive
 * @returns the errors of the script that failed; `undefined` if none did
 */
async function runRelease(services: string, build: number, variables = {}): Promise<string | undefined> {
  const BASH_ENV = fileURLToPath(new URL("services.sh", import.meta.url));
  const github = { GITHUB_REF_NAME: "v1.0.0", GITHUB_SHA: "abc", REPOSITORY: "https://example.com/ollie" };
  const env = { BASH_ENV, SERVICES: services, FAIL_AT: "", ...github, ...variables };
  Deno.writeTextFileSync(`${services}/points`, "");
  for (const script of SCRIPTS) {
    using job = temporaryDirectory();
    if (script === SCRIPTS[0]) {
      const files = `${job.path}/dist/release`;
      Deno.mkdirSync(files, { recursive: true });
      Deno.writeTextFileSync(`${files}/archive`, `${build}`);
      const sum = createHash("sha256").update(`${build}`).digest("hex");
      Deno.writeTextFileSync(`${files}/SHA256SUMS`, `${sum}  archive\n`);
    }
    const command = new Deno.Command(fileURLToPath(new URL(script, ROOT)), { cwd: job.path, env, stdin: "null" });
    const { success, stderr } = await within(command.output(), `the end of ${script}`, 600_000);
    if (!success) return new TextDecoder().decode(stderr);
  }
}

function listPublished(services: string): string[] {
  return exists(`${services}/public`) ? Deno.readTextFileSync(`${services}/public`).trimEnd().split("\n") : [];
}

Deno.test("a second run finishes a release that failed at any point, with the files of one build", async () => {
  const builds = new Set<string>();
  for (let point = 1, isReached = true; isReached; point++) {
    using services = temporaryDirectory();
    await runRelease(services.path, 1, { FAIL_AT: `${point}` });
    isReached = Deno.readTextFileSync(`${services.path}/points`).length >= point;
    assert.equal(await runRelease(services.path, 2), undefined, `point ${point}`);
    const build = Deno.readTextFileSync(`${services.path}/release/archive`);
    const expected = ["jsr", ...["client", "platform-a", "ollie", "release"].map((name) => `${name} ${build}`)];
    assert.deepEqual(listPublished(services.path), expected, `point ${point}`);
    builds.add(build);
  }
  assert.deepEqual([...builds], ["2", "1"]);
});

Deno.test("a release publishes nothing if npm does not trust it with the last package", async () => {
  using services = temporaryDirectory();
  assert.match(await runRelease(services.path, 1, { UNTRUSTED: "ollie" }) ?? "", /ollie@1.0.0: npm does not trust/);
  assert.deepEqual(listPublished(services.path), []);
});

Deno.test("a release publishes nothing if npm has its version from another build", async () => {
  using services = temporaryDirectory();
  Deno.writeTextFileSync(`${services.path}/platform-a@1.0.0`, "0123");
  assert.match(await runRelease(services.path, 1) ?? "", /platform-a@1.0.0: npm has this version from another build/);
  assert.deepEqual(listPublished(services.path), []);
});

Deno.test("a release publishes nothing if its tag has moved since the draft", async () => {
  using services = temporaryDirectory();
  await runRelease(services.path, 1, { UNTRUSTED: "ollie" });
  assert.match(await runRelease(services.path, 2, { GITHUB_SHA: "def" }) ?? "", /a release of another commit/);
  assert.deepEqual(listPublished(services.path), []);
});

Deno.test("each artifact of a release replaces that of an earlier attempt", () => {
  const steps = read(".github/workflows/release.yml").split(/^ +- /m).filter((step) =>
    step.includes("upload-artifact")
  );
  assert.deepEqual(steps.filter((step) => !step.includes("overwrite: true")), []);
});

Deno.test(".ci/install says what to set if Deno has no base for executables", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  Deno.mkdirSync(`${path}/clone`);
  Deno.writeTextFileSync(`${path}/npx`, "#!/bin/sh\necho no download >&2; exit 1\n", { mode: 0o755 });
  const install = fileURLToPath(new URL(".ci/install", ROOT));
  const { code, stderr } = await shell(
    `PATH=${path}:$PATH DENORT_BIN= BUILD_DENO= '${install}' ${path}/cache 1.2.3 gate`,
    {
      cwd: `${path}/clone`,
    },
  );
  assert.match(stderr, /^no download\n.*; set DENORT_BIN to the denort of Deno 1\.2\.3\n$/);
  assert.equal(code, 1);
});
