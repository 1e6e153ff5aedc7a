/**
 * Runs the quick tests, for `deno task test`. Prints only the totals if they pass, and otherwise all lines but
 * those of passed tests. A terminal also shows a running count.
 *
 * Deno's reporter `dot` prints a line for each test into a pipe, and does not name a test that the watchdog cancels.
 *
 * @module
 */
import { stripVTControlCharacters } from "node:util";
import { listBatchedFiles } from "../tests/batches/batch.ts";

/** `test:rest` runs the tests and the examples in these. */
const SLOW_PATHS = [
  "tests/slow",
  "tests/system",
  "tests/integration",
  "tests/stress",
  "docs",
  "lib",
  "mod.ts",
];

const PASSED = / \.\.\. ok \(\S+\)$/;
const FAILED = / \.\.\. (FAILED|cancelled)/;
const TOTALS = /^ok \| \d+ passed/;

// Arguments may name folders, whose files must then run by themselves.
const ignored = ["dist", ...SLOW_PATHS, ...Deno.args.length > 0 ? ["tests/batches"] : listBatchedFiles()];
const tests = new Deno.Command(Deno.execPath(), {
  args: ["task", "--quiet", "test:only", "--doc", `--ignore=${ignored}`, ...Deno.args],
  stdout: "piped",
}).spawn();

// After SIGINT, Deno names the tests that still run, and exits with 130. This process stays to print that.
for (const signal of ["SIGINT", "SIGTERM"] as const) Deno.addSignalListener(signal, interruptTests);

function interruptTests(): void {
  try {
    tests.kill("SIGINT");
  } catch {
    // The tests have received the signal from the terminal, and have exited.
  }
}

/** Replaces the last line of a terminal. */
function showProgress(text: string): void {
  if (Deno.stdout.isTerminal()) Deno.stdout.writeSync(new TextEncoder().encode(`\r\x1b[K${text}`));
}

const heldLines: string[] = [];
let passed = 0;
let partialLine = "";
for await (const text of tests.stdout.pipeThrough(new TextDecoderStream())) {
  const lines = (partialLine + text).split("\n");
  partialLine = lines.pop() ?? "";
  for (const line of lines) {
    const plain = stripVTControlCharacters(line);
    if (PASSED.test(plain)) {
      showProgress(`${++passed} tests and steps have passed`);
    } else if (FAILED.test(plain) || TOTALS.test(plain)) {
      showProgress("");
      console.log(line);
    } else {
      heldLines.push(line);
    }
  }
}
showProgress("");
const { code } = await tests.status;
if (code !== 0) console.log([...heldLines, partialLine].join("\n"));
Deno.exit(code);
