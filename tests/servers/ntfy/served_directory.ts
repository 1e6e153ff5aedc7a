/** An ntfy server in the process of a test, and the messages that clients print. */
import assert from "node:assert/strict";
import { DirectoryBus, type RawBus } from "../../../lib/backends/mod.ts";
import { serveNtfy, type ServeOptions } from "../../../lib/servers/ntfy/mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** Serves a directory on a free port. */
export function serveDirectory(
  options: ServeOptions = {},
): AsyncDisposable & { readonly bus: RawBus; readonly path: string; readonly url: string } {
  const held = new AsyncDisposableStack();
  const { path } = held.use(temporaryDirectory());
  const bus = held.use(new DirectoryBus(path));
  const { url } = held.use(serveNtfy(bus, { port: 0, ...options }));
  return { bus, path, url, [Symbol.asyncDispose]: () => held.disposeAsync() };
}

/** The messages on lines of JSON, without their ids and times. */
export function parseMessages(lines: string): unknown[] {
  return lines.trimEnd().split("\n").map((line) => {
    const { id, time, ...message } = JSON.parse(line);
    assert.equal(typeof id, "string");
    assert(Number.isInteger(time) && new Date(time * 1000).getUTCFullYear() >= 2025);
    return message;
  });
}
