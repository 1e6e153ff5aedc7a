/**
 * Runs tests in several processes, for `deno task test [PATH...]`. Without a path, it runs the quick tests and the
 * README's examples. It prints a line for each process, the output of those that fail, and the totals. With
 * `--coverage` first, as `deno task coverage` has it, it also reports the coverage of lib. With `--macos` first, the
 * tests run on an imitation of macOS.
 *
 * `deno test --parallel` would make the files threads of one process. They would share its descriptors, its locks, its
 * working directory and its umask, and so fail each other.
 *
 * @module
 */
import { existsSync, globSync, rmSync } from "node:fs";
import { relative, resolve } from "node:path";
import project from "../deno.json" with { type: "json" };

/** One more than the cores, since most tests often wait. */
const CONCURRENCY = navigator.hardwareConcurrency + 1;

/** The folders that a plain `deno test` leaves out, those with the longest tests first. */
const SLOW_FOLDERS = project.test.include.filter((path) => path.startsWith("!")).map((path) => `${path.slice(1)}/`);

/** The start of a quick file's path that names its batch. The two largest folders are split. */
const BATCH_NAME = /^tests\/(backends\/(directory|store\/work|store)|servers\/(hub|mqtt)|[^/]+)/;

/** The comment with which a quick file stays out of its batch. */
const OWN_ISOLATE = /^\/\/ Needs its own isolate/m;

const WITHOUT_SANITIZERS = "--preload=./tests/support/without_sanitizers.ts";

const COVERAGE_DIRECTORY = "dist/coverage";
const collectsCoverage = Deno.args[0] === "--coverage";
const imitatesMacos = Deno.args[0] === "--macos";

if (imitatesMacos) {
  // The executable cannot preload a module, so the tests run the bundle.
  Deno.env.delete("OLLIE");
  Deno.env.set("PATH", `${resolve("tests/support/macos")}:${Deno.env.get("PATH")}`);
}

const PASSED_LINE = /^.* \.\.\. ok \(\S+\)\n/gm;
const IGNORED_LINE = /^.* \.\.\. ignored \(\S+\)$/gm;
const TOTALS_LINE = /^(?:ok|FAILED) \| (\d+) passed.*? \| (\d+) failed/gm;

/** The tests of one process. */
interface Suite {
  readonly name: string;
  /** The arguments of `deno test` that select them. */
  readonly args: readonly string[];
}

interface Counts {
  passed: number;
  failed: number;
}

function listTestFiles(path: string): string[] {
  return Deno.statSync(path).isFile ? [path] : globSync("**/*_test.ts", { cwd: path }).map((file) => `${path}/${file}`);
}

function isQuick(file: string): boolean {
  return !SLOW_FOLDERS.some((folder) => file.startsWith(folder));
}

/** Gives each slow file a process of its own. A path outside `tests` stands for its examples. */
function planSuites(paths: readonly string[]): Suite[] {
  const { tests = [], examples = [] } = Object.groupBy(paths, (path) => /^tests\b/.test(path) ? "tests" : "examples");
  const files = [...new Set(tests.flatMap(listTestFiles))].sort();
  const slowFiles = SLOW_FOLDERS.flatMap((folder) => files.filter((file) => file.startsWith(folder)));
  return [
    ...slowFiles.map((file) => ({ name: file, args: [WITHOUT_SANITIZERS, file] })),
    ...planQuickSuites(files.filter(isQuick)),
    ...examples.map((path) => ({ name: `the examples in ${path}`, args: [WITHOUT_SANITIZERS, "--doc", path] })),
  ];
}

/** The largest suites come first, since the other cores idle while the last one ends. */
function planQuickSuites(files: readonly string[]): Suite[] {
  const findBatch = (file: string) =>
    OWN_ISOLATE.test(Deno.readTextFileSync(file)) ? undefined : BATCH_NAME.exec(file)?.[0];
  return Array.from(Map.groupBy(files, findBatch), ([name, files]) => {
    if (name === undefined) return { name: "the tests with their own isolates", args: files };
    return { name, args: ["tests/support/batch.ts", "--", ...files] };
  }).sort((a, b) => b.args.length - a.args.length);
}

/** Runs a suite and prints its result. A process that fails without a failed test counts as one. */
async function runSuite({ name, args }: Suite, signal: AbortSignal): Promise<Counts> {
  const startedAt = performance.now();
  const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args: [
      "test",
      "--allow-all",
      "--no-check",
      ...imitatesMacos ? ["--preload=./tests/support/macos.ts"] : [],
      "--preload=./tests/support/watchdog.ts",
      "--preload=./tests/support/memory.ts",
      "--preload=./tests/support/after_each.ts",
      "--preload=./tests/support/own_coverage.ts",
      ...collectsCoverage ? [`--coverage=${COVERAGE_DIRECTORY}`, "--coverage-raw-data-only"] : [],
      ...args,
    ],
    env: { NO_COLOR: "1" },
    stdin: "null",
    signal,
  }).output();
  const output = await new Blob([stdout, stderr]).text();
  const [, passed = 0, failed = 0] = [...output.matchAll(TOTALS_LINE)].at(-1)?.map(Number) ?? [];
  const ignoredLines = output.match(IGNORED_LINE) ?? [];
  const hasPassed = success && passed + ignoredLines.length > 0;
  console.log(`${formatVerdict(hasPassed, signal)} ${name}: ${passed} passed (${formatElapsed(startedAt)})`);
  if (hasPassed) ignoredLines.forEach((line) => console.log(`  ${line}`));
  else if (success) console.log("  it has no tests");
  else console.log(output.replace(PASSED_LINE, "").replace(/^(?=.)/gm, "  "));
  return { passed, failed: hasPassed || signal.aborted ? failed : Math.max(failed, 1) };
}

function formatVerdict(hasPassed: boolean, signal: AbortSignal): string {
  if (hasPassed) return "ok";
  return signal.aborted ? "interrupted" : "FAILED";
}

function formatElapsed(startedAt: number): string {
  return `${Math.round((performance.now() - startedAt) / 1000)}s`;
}

async function runSuites(suites: readonly Suite[], signal: AbortSignal): Promise<Counts> {
  const totals = { passed: 0, failed: 0 };
  const queue = suites.values();
  await Promise.all(Array.from({ length: CONCURRENCY }, async () => {
    for (const suite of queue) {
      if (signal.aborted) return;
      const { passed, failed } = await runSuite(suite, signal);
      totals.passed += passed;
      totals.failed += failed;
    }
  }));
  return totals;
}

const paths = Deno.args.slice(collectsCoverage || imitatesMacos ? 1 : 0).map((path) => relative(".", path));
const missing = paths.findIndex((path) => !existsSync(path) || planSuites([path]).length === 0);
if (missing >= 0) {
  console.error(
    `cannot find tests in ${paths[missing]}; name a path within the project, such as tests/cli; ` +
      "CONTRIBUTING.md shows how to filter tests",
  );
  Deno.exit(2);
}

// This process stays, to print the tests that were running.
const interrupt = new AbortController();
for (const signal of ["SIGINT", "SIGTERM"] as const) Deno.addSignalListener(signal, () => interrupt.abort());

const startedAt = performance.now();
const suites = planSuites(paths.length > 0 ? paths : [...listTestFiles("tests").filter(isQuick), "README.md"]);
console.log(`running the tests in up to ${CONCURRENCY} processes at a time`);
// The first build downloads the packages, which each process would otherwise do.
await import("../tests/support/bundle.ts");
if (collectsCoverage) rmSync(COVERAGE_DIRECTORY, { recursive: true, force: true });
const { passed, failed } = await runSuites(suites, interrupt.signal);
for (const format of collectsCoverage ? [[], ["--html"]] : []) {
  const args = ["coverage", "--include=/lib/", "--exclude=/(tests|dist)/", ...format, COVERAGE_DIRECTORY];
  if (!(await new Deno.Command(Deno.execPath(), { args }).spawn().status).success) Deno.exit(1);
}
const hasPassed = failed === 0 && !interrupt.signal.aborted;
console.log(
  `${formatVerdict(hasPassed, interrupt.signal)} | ${passed} passed | ${failed} failed (${formatElapsed(startedAt)})`,
);
Deno.exit(hasPassed ? 0 : 1);
