/**
 * Tests that change their process: its working directory, its umask or its environment. Test files that run in parallel
 * are threads of one process, so such a change would also reach their tests, and each program that those start.
 */
import assert from "node:assert/strict";

const CHILD_ARGUMENT = "--own-process";

/**
 * Registers a test that runs in a new process.
 *
 * @param file the `import.meta.url` of the test
 */
export function testInOwnProcess(file: string, name: string, test: () => Promise<void>): void {
  Deno.test(name, Deno.args.includes(CHILD_ARGUMENT) ? test : () => runTest(file, name));
}

async function runTest(file: string, name: string): Promise<void> {
  const { stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["test", "--allow-all", "--no-check", "--filter", name, file, "--", CHILD_ARGUMENT],
    env: { NO_COLOR: "1" },
  }).output();
  const output = await new Blob([stdout, stderr]).text();
  // Deno also exits with 0 if a filter selects nothing.
  assert.match(output, /^ok \| 1 passed/m, output);
}
