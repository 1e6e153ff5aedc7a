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
import { existsSync, rmSync, statfsSync } from "node:fs";
import { relative, resolve } from "node:path";
import { tryOrUndefined } from "../lib/platform/runtime/errors.ts";
import { isQuick, listTestFiles, planSuites, type Suite } from "./test_suites.ts";

/**
 * A file system in memory on Linux. It spares the tests their syncs to a disk, and an eighth of their CPU time. Deno
 * opens paths in /dev only with all permissions, which the programs that tests start lack.
 */
const MEMORY_FILE_SYSTEM = "/dev/shm";

/** A container has only 64 MB there by default. */
const MIN_FREE_MEMORY_BYTES = 2 ** 30;

const COVERAGE_DIRECTORY = "dist/coverage";
const collectsCoverage = Deno.args[0] === "--coverage";
const imitatesMacos = Deno.args[0] === "--macos";
const memoryDirectory = createMemoryDirectory();

if (imitatesMacos) {
  // The executable cannot preload a module, so the tests run the bundle.
  Deno.env.delete("OLLIE");
  Deno.env.set("PATH", `${resolve("tests/support/macos")}:${Deno.env.get("PATH")}`);
}

const PASSED_LINE = /^.* \.\.\. ok \(\S+\)\n/gm;
const IGNORED_LINE = /^.* \.\.\. ignored \(\S+\)$/gm;
const TOTALS_LINE = /^(?:ok|FAILED) \| (\d+) passed.*? \| (\d+) failed/gm;

interface Counts {
  passed: number;
  failed: number;
}

/** Creates a directory for temporary files in memory, if this user can and there is room. */
function createMemoryDirectory(): string | undefined {
  return tryOrUndefined(() => {
    const { bavail, bsize } = statfsSync(MEMORY_FILE_SYSTEM);
    if (bavail * bsize < MIN_FREE_MEMORY_BYTES) return undefined;
    const path = Deno.makeTempDirSync({ dir: MEMORY_FILE_SYSTEM, prefix: "ollie-tests-" });
    addEventListener("unload", () => rmSync(path, { recursive: true, force: true }));
    return path;
  });
}

/** Runs a suite and prints its result. A process that fails without a failed test counts as one. */
async function runSuite({ name, args, startsPrograms }: Suite, signal: AbortSignal): Promise<Counts> {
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
    env: { NO_COLOR: "1", ...memoryDirectory === undefined || startsPrograms ? {} : { TMPDIR: memoryDirectory } },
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

async function runSuites(suites: readonly Suite[], concurrency: number, signal: AbortSignal): Promise<Counts> {
  const totals = { passed: 0, failed: 0 };
  const queue = suites.values();
  await Promise.all(Array.from({ length: concurrency }, async () => {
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
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) Deno.addSignalListener(signal, () => interrupt.abort());

const startedAt = performance.now();
const suites = planSuites(paths.length > 0 ? paths : [...listTestFiles("tests").filter(isQuick), "README.md"]);
// Tests often wait. The few suites of the quick ones end soonest if they all begin at once.
const concurrency = paths.flatMap(listTestFiles).every(isQuick) ? suites.length : navigator.hardwareConcurrency + 1;
console.log(`running ${suites.length} suites, up to ${concurrency} at a time`);
if (collectsCoverage) rmSync(COVERAGE_DIRECTORY, { recursive: true, force: true });
const { passed, failed } = await runSuites(suites, concurrency, interrupt.signal);
for (const format of collectsCoverage ? [[], ["--html"]] : []) {
  const args = ["coverage", "--include=/lib/", "--exclude=/(tests|dist)/", ...format, COVERAGE_DIRECTORY];
  if (!(await new Deno.Command(Deno.execPath(), { args }).spawn().status).success) Deno.exit(1);
}
const hasPassed = failed === 0 && !interrupt.signal.aborted;
console.log(
  `${formatVerdict(hasPassed, interrupt.signal)} | ${passed} passed | ${failed} failed (${formatElapsed(startedAt)})`,
);
Deno.exit(hasPassed ? 0 : 1);
