/** The upkeep of a bus in another program, which must exit by itself and may lack rights. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const BACKENDS_MODULE = import.meta.resolve("../../../../lib/backends/mod.ts");

/** Runs a program in another process, which must exit by itself. Returns its standard error. */
async function runProgram(permissions: string[], source: string): Promise<string> {
  const child = new Deno.Command(Deno.execPath(), {
    args: ["run", "--quiet", "--no-prompt", "--no-check", ...permissions, "-"],
    stdin: "piped",
    stderr: "piped",
    signal: AbortSignal.timeout(30_000),
  }).spawn();
  await new Blob([`import { openRawBus } from "${BACKENDS_MODULE}";\n`, source]).stream().pipeTo(child.stdin);
  const { success, stderr } = await child.output();
  const text = new TextDecoder().decode(stderr);
  assert(success, text || "the program has not exited");
  return text;
}

for (const scheme of ["dir", "sqlite"]) {
  const test = (name: string, run: (address: string) => Promise<void>) =>
    Deno.test(`${scheme}: ${name}`, async () => {
      using directory = temporaryDirectory();
      await run(`${scheme}:${directory.path}/bus`);
    });

  test("retention does not keep a program alive after its server has closed", async (address) => {
    const source = `
      const bus = await openRawBus("${address}", { retention: { filter: "a", keep: 1 } });
      const server = bus.upkeep.addServer();
      await bus.publish("a", "", { due: "2999-01-01" });
      for (const text of "123") await bus.publish("a", text);
      while ((await bus.summary())[0].events > 1) await new Promise((resolve) => setTimeout(resolve, 10));
      server[Symbol.dispose]();`;
    assert.equal(await runProgram(["--allow-all"], source), "");
  });

  test("a reader that may not write leaves expired events without a warning", async (address) => {
    await using bus = await openRawBus(address);
    await bus.publish("expired", "", { ttlMs: 1 });
    // A silent check has no event to await. On a slow machine, the program may close the bus before it.
    const source = `
      const { realTime } = await import("${import.meta.resolve("../../../../lib/platform/time/clock.ts")}");
      const { now } = realTime;
      realTime.now = () => -60_000;
      const bus = await openRawBus("${address}");
      realTime.now = now;
      bus.upkeep.addServer();
      await bus.subscribe(">").ready;
      await new Promise((resolve) => setTimeout(resolve, 200));
      await bus.close();`;
    assert.equal(await runProgram(["--allow-read", "--allow-sys"], source), "");
    assert.equal((await bus.prune({ dryRun: true })).events, 1);
  });
}
