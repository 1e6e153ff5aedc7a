/** The signals that end a subcommand. */
import assert from "node:assert/strict";

/**
 * Runs a module with `signals.ts`, a clock that stands still, and `receive()`, which sends a signal to the module's own
 * process.
 */
async function run(script: string): Promise<{ readonly code: number; readonly stdout: string }> {
  const signals = new URL("../../lib/cli/signals.ts", import.meta.url).href;
  const module = `
    import { exitOnSignals, waitForSignal } from ${JSON.stringify(signals)};
    let now = 0;
    performance.now = () => now;
    async function receive(signal) {
      const { promise, resolve } = Promise.withResolvers();
      Deno.addSignalListener(signal, resolve);
      Deno.kill(Deno.pid, signal);
      await promise;
      Deno.removeSignalListener(signal, resolve);
    }
    ${script}`;
  const args = ["run", "--quiet", "--no-check", "-A", `data:text/javascript,${encodeURIComponent(module)}`];
  const { code, stdout } = await new Deno.Command(Deno.execPath(), { args, stderr: "inherit" }).output();
  return { code, stdout: new TextDecoder().decode(stdout) };
}

for (
  const [second, time, isCancelled] of [["SIGINT", 1, false], ["SIGINT", 1000, true], ["SIGTERM", 1, true]] as const
) {
  const effect = isCancelled ? "cancels" : "has no effect";
  Deno.test(`${second} ${effect} if it comes ${time} ms after SIGINT`, async () => {
    const { stdout } = await run(`
      let isCancelled = false;
      const first = waitForSignal(() => isCancelled = true);
      await receive("SIGINT");
      now = ${time};
      await receive("${second}");
      console.log(await first, isCancelled);
      Deno.exit();`);
    assert.equal(stdout, `SIGINT ${isCancelled}\n`);
  });
}

Deno.test("a server continues to stop when the same signal is repeated at once", async () => {
  const { code, stdout } = await run(`
    exitOnSignals();
    const first = waitForSignal();
    await receive("SIGINT");
    console.log(await first);
    await receive("SIGINT");
    Deno.exit();`);
  assert.deepEqual([code, stdout], [0, "SIGINT\n"]);
});
