/**
 * Reads the names in a directory of events a few at a time, so that a large directory does not block the event loop.
 *
 * @module
 */
import { isTurnOver, yieldToEventLoop } from "../../../internal/async/event_loop.ts";

/** Names in a piece. */
const PIECE = 200;

/**
 * Reads the names of all entries that are not directories. The event loop has a turn after every few names.
 *
 * @param path the directory
 * @throws {Deno.errors.NotFound} If the directory does not exist.
 */
export async function* namesIn(path: string): AsyncGenerator<readonly string[], undefined> {
  let names: string[] = [];
  for await (const { name, isDirectory } of Deno.readDir(path)) {
    if (isDirectory) continue;
    names.push(name);
    if (names.length < PIECE) continue;
    yield names;
    names = [];
    if (isTurnOver()) await yieldToEventLoop();
  }
  yield names;
}
