/** Captures the messages that a test expects, so that a passing run does not print them. */

/** Collects the messages of one method of `console` until the end of the block. */
export function captureConsole(
  method: "log" | "warn" | "error",
): Disposable & { readonly messages: readonly string[] } {
  const original = console[method];
  const messages: string[] = [];
  console[method] = (...parts) => void messages.push(parts.join(" "));
  return { messages, [Symbol.dispose]: () => void (console[method] = original) };
}
