/**
 * Divides tests into suites, each of which `run_tests.ts` runs in a process.
 *
 * @module
 */
import { globSync } from "node:fs";
import { resolve } from "node:path";
import project from "../deno.json" with { type: "json" };
import { tryOrUndefined } from "../lib/platform/runtime/errors.ts";
import { findReachedModules } from "./release/module_graph.ts";

/** The folders that a plain `deno test` leaves out, those with the longest tests first. */
const SLOW_FOLDERS = project.test.include.filter((path) => path.startsWith("!")).map((path) => `${path.slice(1)}/`);

/** Quick files that share an isolate. A file joins the batch of its kind that has its innermost folder. */
interface Batch {
  readonly folder: string;
  readonly startsPrograms: boolean;
}

/** The batches take about the same time. Each compiles lib again, so there are few. */
const BATCHES: readonly Batch[] = [
  { folder: "tests", startsPrograms: false },
  { folder: "tests/backends", startsPrograms: false },
  { folder: "tests/backends/store", startsPrograms: false },
  { folder: "tests/servers", startsPrograms: false },
  { folder: "tests/servers/hub", startsPrograms: false },
  { folder: "tests", startsPrograms: true },
  { folder: "tests/backends", startsPrograms: true },
  { folder: "tests/cli", startsPrograms: true },
];

/** The comment with which a quick file stays out of the batches. */
const OWN_ISOLATE = /^\/\/ Needs its own isolate/m;

const WITHOUT_SANITIZERS = "--preload=./tests/support/without_sanitizers.ts";

/** The tests of one process. */
export interface Suite {
  readonly name: string;
  /** The arguments of `deno test` that select them. */
  readonly args: readonly string[];
  /** Whether they may start a program. Otherwise only a process with all permissions uses their files. */
  readonly startsPrograms: boolean;
}

/** Returns the test files of a folder, or the file that a path names. */
export function listTestFiles(path: string): string[] {
  return Deno.statSync(path).isFile ? [path] : globSync("**/*_test.ts", { cwd: path }).map((file) => `${path}/${file}`);
}

/** Whether a file is outside the folders of the slower tests. */
export function isQuick(file: string): boolean {
  return !SLOW_FOLDERS.some((folder) => file.startsWith(folder));
}

/** Gives each slow file a process of its own. A path outside `tests` stands for its examples. */
export function planSuites(paths: readonly string[]): Suite[] {
  const { tests = [], examples = [] } = Object.groupBy(paths, (path) => /^tests\b/.test(path) ? "tests" : "examples");
  const files = [...new Set(tests.flatMap(listTestFiles))].sort();
  const slowFiles = SLOW_FOLDERS.flatMap((folder) => files.filter((file) => file.startsWith(folder)));
  return [
    ...slowFiles.map((file) => ({ name: file, args: [WITHOUT_SANITIZERS, file], startsPrograms: true })),
    ...planQuickSuites(files.filter(isQuick)),
    ...examples.map((path) => ({
      name: `the examples in ${path}`,
      args: [WITHOUT_SANITIZERS, "--doc", path],
      startsPrograms: true,
    })),
  ];
}

function planQuickSuites(files: readonly string[]): Suite[] {
  const filesByBatch = Map.groupBy(files, findBatch);
  return [...BATCHES, undefined].flatMap((batch) => {
    const files = filesByBatch.get(batch);
    if (files === undefined) return [];
    if (batch === undefined) {
      return { name: "the tests with their own isolates", args: files, startsPrograms: files.some(startsPrograms) };
    }
    const name = `${batch.folder}, ${batch.startsPrograms ? "with other processes" : "in one process"}`;
    return { name, args: ["tests/support/batch.ts", "--", ...files], startsPrograms: batch.startsPrograms };
  });
}

function findBatch(file: string): Batch | undefined {
  if (OWN_ISOLATE.test(Deno.readTextFileSync(file))) return undefined;
  const kind = startsPrograms(file);
  const batches = BATCHES.filter(({ folder, startsPrograms }) =>
    startsPrograms === kind && file.startsWith(`${folder}/`)
  );
  return batches.sort((a, b) => a.folder.length - b.folder.length).at(-1);
}

/** Whether a test file, or a module outside lib that it imports, can start a program. */
function startsPrograms(file: string): boolean {
  const isOutsideLib = (path: string) => !path.startsWith(resolve("lib"));
  // If a module is missing, Deno's own error names the file that imports it.
  const modules = tryOrUndefined(() => [...findReachedModules(resolve(file), "static")]) ?? [];
  return modules.filter(isOutsideLib).some((path) => Deno.readTextFileSync(path).includes("Deno.Command"));
}
