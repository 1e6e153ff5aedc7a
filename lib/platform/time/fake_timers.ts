/**
 * Finds the real clocks and timers behind the fakes of Vitest, Jest, Sinon and `node:test`.
 *
 * @module
 */

const nowAtLoad = Date.now;

/**
 * Whether a test has replaced `Date` or `Date.now`. A wrapper that was there before Ollie does not count, unless it is
 * a known fake: each server of Next.js has one.
 */
export function isDateFaked(): boolean {
  if ("clock" in Date || Date.name === "MockDate") return true;
  return Date.now !== nowAtLoad && !/^function now\(\) {\s+\[native code]/.test(String(Date.now));
}

/**
 * Captures a global before a test can replace it. If a test has done so already, this finds the original.
 *
 * @returns a function that returns the value. In Deno, the first use of a timer loads those of Node, which would cost
 * `ollie pub` 15 ms
 */
export function captureGlobal<Value>(name: string): () => Value {
  const { get, value } = Object.getOwnPropertyDescriptor(globalThis, name) ?? { value: Reflect.get(globalThis, name) };
  let real: Value | undefined;
  return () => real ??= unwrapFake(name, get === undefined ? value : get.call(globalThis));
}

/** Returns the original of a fake global or method of `process`, and any other value as it is. */
export function unwrapFake<Value>(name: string, value: Value): Value {
  const { clock, name: functionName } = Object(value);
  // WORKAROUND(Node 26.15): The mocks of `node:test` are private methods.
  // WORKAROUND(jest 30.5.2): Jest and Vitest use `@sinonjs/fake-timers`, whose private members have the originals.
  return functionName?.startsWith("bound #") ? Reflect.get(rebuildNodeTimers(), name) : clock?.[`_${name}`] ?? value;
}

/**
 * Rebuilds the timers of Node. WORKAROUND(Node 26.15): `node:test` keeps the originals to itself, but a socket still
 * gets a real timer.
 */
function rebuildNodeTimers(): object {
  const { getBuiltinModule } = Reflect.get<object, string>(globalThis, "process");
  const socket = new (getBuiltinModule("node:net").Socket)().setTimeout(1);
  const [key] = Object.getOwnPropertySymbols(socket).filter(({ description }) => description === "timeout");
  const Timeout = socket[key].constructor;
  socket.destroy();
  const start = (repeats: boolean) => (callback: () => void, delayMs = 1) =>
    new Timeout(callback, Math.max(1, delayMs), undefined, repeats, true).refresh();
  return {
    setTimeout: start(false),
    setInterval: start(true),
    clearTimeout: (timer?: { close(): void }) => timer?.close(),
    setImmediate: (callback: () => void) => getBuiltinModule("node:timers/promises").scheduler.yield().then(callback),
  };
}
