/**
 * Prepares the process for each subcommand: how it loads `croner`, how signals end it, and its limit of open files.
 *
 * @module
 */
import { raiseOpenFileLimit } from "../platform/runtime/libc.ts";
import { cronerLoader } from "../platform/time/croner_loader.ts";
import { importModule } from "./modules.ts";

/** Time from the start of the process by which it must handle SIGUSR1, in milliseconds. `deno run` does after 500. */
const DEBUGGER_DEADLINE_MS = 250;

/**
 * Lets this thread load `croner` by its URL. This is no side effect of the module, since the bundle also runs that in
 * workers, which may not read the file.
 */
export function provideCroner(): void {
  cronerLoader.load = async () => {
    const { importCroner }: typeof import("../platform/time/croner.ts") = await importModule(
      new URL("../platform/time/croner.ts", import.meta.url),
    );
    return await importCroner();
  };
}

/** Runs the command line of this process, and exits with the status that `main` returns. */
export async function runProcess(main: (args: readonly string[]) => Promise<number>): Promise<never> {
  const importSignals = () => import("./signals.ts");
  // `ollie pub -d` waits for no input, and loading the C library would make it take a millisecond longer.
  const isShortLived = Deno.args[0] === "pub" && Deno.args.includes("-d");
  if (isShortLived && Deno.pid !== 1) {
    // It may still wait for a server or a lock.
    waitUntil(DEBUGGER_DEADLINE_MS).then(importSignals).then((signals) => signals.disableDebuggerSignal());
    Deno.exit(await main(Deno.args));
  }
  const { disableDebuggerSignal, exitOnSignals, exitProcess, keepIgnoringSighup } = await importSignals();
  keepIgnoringSighup();
  if (Deno.build.standalone) raiseOpenFileLimit();
  disableDebuggerSignal();
  // A signal ends process 1 only if the process listens for it.
  if (Deno.pid === 1) exitOnSignals();
  return exitProcess(await main(Deno.args));
}

/** Waits until the process has an age. The first `setTimeout` of a process takes 13 ms, and this a hundredth of that. */
export async function waitUntil(ageMs: number): Promise<void> {
  await Atomics.waitAsync(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ageMs - performance.now()).value;
}
