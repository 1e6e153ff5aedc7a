/**
 * Signals that end a subcommand.
 *
 * @module
 */
import { tryOpenLibc } from "../platform/runtime/libc.ts";

/** Signals that end a program without listeners for them, and the exit status that a shell then reports. */
const EXIT_STATUSES = [["SIGHUP", 129], ["SIGINT", 130], ["SIGQUIT", 131], ["SIGTERM", 143]] as const;

/** Maximum time until a signal that this process has sent to itself ends it, in milliseconds. */
const DELIVERY_TIMEOUT_MS = 5000;

/**
 * Time in which the same signal counts once, in milliseconds. At Ctrl-C, the terminal sends SIGINT to all of its
 * programs, and `deno task` and `npx` forward theirs.
 */
const DEBOUNCE_MS = 250;

/** The listeners of a subcommand, with their signals. */
const activeListeners = new Map<Disposable, Deno.Signal>();

/** Returns the exit status of a subcommand whose work a signal has cut short. */
export function toSignalStatus(signal: Deno.Signal): number {
  return EXIT_STATUSES.find(([other]) => other === signal)?.[1] ?? 1;
}

/**
 * Returns the exit status of a stopped subcommand that has no end of its own, such as a server. SIGTERM is its regular
 * end, and Docker takes any status but 0 for a failure.
 */
export function toServiceStatus(signal: Deno.Signal): number {
  return signal === "SIGTERM" ? 0 : toSignalStatus(signal);
}

/**
 * Ends this process. If the status stands for a signal, that signal ends it: after Ctrl-C, a shell continues its script
 * if the command has exited by itself, even with 130.
 */
export function exitProcess(status: number): never {
  const [signal] = EXIT_STATUSES.find(([, other]) => other === status) ?? [];
  // Process 1 and a process of Windows cannot end by a signal.
  if (signal !== undefined && Deno.pid !== 1 && Deno.build.os !== "windows") {
    // Backends release their files and connections in earlier listeners.
    addEventListener("unload", () => {
      for (const listener of activeListeners.keys()) listener[Symbol.dispose]();
      Deno.kill(Deno.pid, signal);
      // Deno performs the default action in another thread.
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, DELIVERY_TIMEOUT_MS);
    });
  }
  Deno.exit(status);
}

/**
 * Waits for SIGINT or SIGTERM, after which a subcommand finishes its current work.
 *
 * @param onRepeat called for each further signal, but not for a forwarded copy of the first. By default, the process
 *   exits
 */
export function waitForSignal(
  onRepeat = (signal: Deno.Signal): void => exitProcess(toSignalStatus(signal)),
): Promise<Deno.Signal> {
  const { promise, resolve } = Promise.withResolvers<Deno.Signal>();
  let first: { readonly signal: Deno.Signal; readonly time: number } | undefined;
  for (const signal of ["SIGINT", "SIGTERM"] as const) {
    onSignal(signal, () => {
      const time = performance.now();
      first ??= { signal, time };
      if (signal === first.signal && time - first.time <= DEBOUNCE_MS) resolve(signal);
      else onRepeat(signal);
    });
  }
  return promise;
}

/** Listens for a signal until the result is disposed of. From then on, the signal has its usual effect. */
export function onSignal(signal: Deno.Signal, listener: () => void): Disposable {
  Deno.addSignalListener(signal, listener);
  const registration = {
    [Symbol.dispose]() {
      if (activeListeners.delete(registration)) Deno.removeSignalListener(signal, listener);
    },
  };
  activeListeners.set(registration, signal);
  return registration;
}

/** The number of SIGHUP, and the two actions of a signal that are not a handler. */
const SIGHUP = 1;
const SIG_DFL = 0n;
const SIG_IGN = 1n;

/**
 * Keeps SIGHUP from ending a process that was started to ignore it, as by `nohup`. Call it before any signal has a
 * listener. WORKAROUND(Deno 2.9.6): Deno handles SIGHUP from the first listener on, and `deno run` adds one of its own
 * after half a second.
 */
export function keepIgnoringSighup(): void {
  if (Deno.build.os === "windows") return;
  const action = getSighupHandler();
  // If the inherited disposition is unknown, infer it from standard error: `nohup` never leaves it on a terminal.
  if (action === SIG_IGN || (action !== SIG_DFL && !Deno.stderr.isTerminal())) onSignal("SIGHUP", () => {});
}

/** Returns the address of the handler of SIGHUP; `undefined` if this process may not load the C library. */
function getSighupHandler(): bigint | undefined {
  const library = tryOpenLibc({ sigaction: { parameters: ["i32", "pointer", "buffer"], result: "i32" } });
  // A `struct sigaction`, which begins with the handler.
  const action = new BigUint64Array(32);
  library?.symbols.sigaction(SIGHUP, null, action);
  library?.close();
  return library && action[0];
}

const SIGUSR1 = Deno.build.os === "linux" ? 10 : 30;

/**
 * Lets SIGUSR1 end this process, as it ends the executable. WORKAROUND(Deno 2.9.6): Half a second after its start,
 * `deno run` begins to answer that signal with a debugger, in which each local user can run code. Deno has no option
 * against that.
 *
 * @see https://docs.deno.com/runtime/fundamentals/debugging/
 */
export function disableDebuggerSignal(): void {
  if (Deno.build.os === "windows" || Deno.build.standalone) return;
  // Deno installs a signal's handler only for the first listener, so it will not replace the action that is set below.
  // Without the C library, the handler stays. Deno may then open the port, but this listener exits at once.
  Deno.addSignalListener("SIGUSR1", () => Deno.exit(128 + SIGUSR1));
  const library = tryOpenLibc({ signal: { parameters: ["i32", "usize"], result: "usize" } });
  library?.symbols.signal(SIGUSR1, SIG_DFL);
  library?.close();
}

/**
 * Lets signals end this process as they end any other. The kernel drops a signal to process 1, the first of a
 * container, if the process does not listen for it. The exit status is 128 and the number of the signal, as in shells.
 */
export function exitOnSignals(): void {
  for (const [signal, status] of EXIT_STATUSES) {
    Deno.addSignalListener(signal, () => {
      if (![...activeListeners.values()].includes(signal)) Deno.exit(status);
    });
  }
}
