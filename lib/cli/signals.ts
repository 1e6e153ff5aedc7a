/**
 * Signals that end a subcommand.
 *
 * @module
 */
import { LIBC_PATH } from "../platform/runtime/libc.ts";

/** Exit status after an interrupt, as in shells. */
export const EXIT_INTERRUPTED = 130;

/** Signals that end a program without listeners for them, with their numbers. */
const TERMINATING_SIGNALS = [["SIGHUP", 1], ["SIGINT", 2], ["SIGQUIT", 3], ["SIGTERM", 15]] as const;

/**
 * Time in which the same signal counts once, in milliseconds. At Ctrl-C, the terminal sends SIGINT to all of its
 * programs, and `deno task` and `npx` forward theirs.
 */
const DEBOUNCE_MS = 250;

/** Number of listeners of a subcommand, by signal. */
const listenerCounts = new Map<Deno.Signal, number>();

/**
 * Waits for a signal. The next signal has its usual effect, unless it is a forwarded copy of the first one.
 *
 * @param signals the signals to wait for
 */
export function waitForSignal(signals: readonly Deno.Signal[] = ["SIGINT", "SIGTERM"]): Promise<Deno.Signal> {
  const { promise, resolve } = Promise.withResolvers<Deno.Signal>();
  const listeners = signals.map((signal) => {
    return { signal, listener: onSignal(signal, () => resolve(signal)) };
  });
  promise.then((first) => {
    for (const { signal, listener } of listeners) {
      if (signal === first) Deno.unrefTimer(setTimeout(() => listener[Symbol.dispose](), DEBOUNCE_MS));
      else listener[Symbol.dispose]();
    }
  });
  return promise;
}

/** Signals that end a subcommand in two steps, until this object is disposed of. */
export interface StopSignals extends Disposable {
  /** Aborted by the first SIGINT or SIGTERM, with its name as the reason. The subcommand finishes its current work. */
  readonly stopped: AbortSignal;
  /** Aborted by the second one: the subcommand cancels its current work. */
  readonly cancelled: AbortSignal;
}

/** Listens for the signals that end a subcommand in two steps. */
export function listenForStopSignals(): StopSignals {
  const stop = new AbortController();
  const cancel = new AbortController();
  let stoppedAt = 0;
  const receive = (signal: Deno.Signal) => {
    if (!stop.signal.aborted) {
      stoppedAt = performance.now();
      stop.abort(signal);
    } else if (signal !== stop.signal.reason || performance.now() - stoppedAt > DEBOUNCE_MS) {
      cancel.abort(signal);
    }
  };
  const listeners = new DisposableStack();
  for (const signal of ["SIGINT", "SIGTERM"] as const) listeners.use(onSignal(signal, () => receive(signal)));
  return { stopped: stop.signal, cancelled: cancel.signal, [Symbol.dispose]: () => listeners.dispose() };
}

/**
 * Listens for a signal until the result is disposed of. From then on, the signal has its usual effect.
 *
 * @param listener called for each of them
 */
export function onSignal(signal: Deno.Signal, listener: () => void): Disposable {
  Deno.addSignalListener(signal, listener);
  listenerCounts.set(signal, (listenerCounts.get(signal) ?? 0) + 1);
  let isListening = true;
  return {
    [Symbol.dispose]() {
      if (!isListening) return;
      isListening = false;
      Deno.removeSignalListener(signal, listener);
      listenerCounts.set(signal, (listenerCounts.get(signal) ?? 0) - 1);
    },
  };
}

/** The number of SIGHUP, and the two actions of a signal that are not a handler. */
const SIGHUP = 1;
const SIG_DFL = 0n;
const SIG_IGN = 1n;

/**
 * Keeps SIGHUP from ending a process that was started to ignore it, as by `nohup`. Call it before any signal has a
 * listener. Deno handles SIGHUP from the first listener on, and `deno run` adds one of its own after half a second.
 */
export function keepIgnoringSighup(): void {
  if (Deno.build.os === "windows") return;
  const action = getSighupHandler();
  // If the inherited disposition is unknown, infer it from standard error: `nohup` never leaves it on a terminal.
  if (action === SIG_IGN || (action !== SIG_DFL && !Deno.stderr.isTerminal())) onSignal("SIGHUP", () => {});
}

/** Returns the address of the handler of SIGHUP; `undefined` if this process may not load the C library. */
function getSighupHandler(): bigint | undefined {
  if (Deno.permissions.querySync({ name: "ffi" }).state !== "granted") return undefined;
  try {
    const library = Deno.dlopen(LIBC_PATH, { sigaction: { parameters: ["i32", "pointer", "buffer"], result: "i32" } });
    // A `struct sigaction`, which begins with the handler.
    const action = new BigUint64Array(32);
    library.symbols.sigaction(SIGHUP, null, action);
    library.close();
    return action[0];
  } catch {
    // The system has another C library.
    return undefined;
  }
}

/**
 * Lets signals end this process as they end any other. The kernel drops a signal to process 1, the first of a
 * container, if the process does not listen for it. The exit status is 128 and the number of the signal, as in shells.
 */
export function exitOnSignals(): void {
  for (const [signal, number] of TERMINATING_SIGNALS) {
    Deno.addSignalListener(signal, () => {
      if (!listenerCounts.get(signal)) Deno.exit(128 + number);
    });
  }
}
