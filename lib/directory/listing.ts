/**
 * Reads the names in a directory of events a few at a time, so that a large directory does not block the event loop.
 *
 * Deno before 2.9 reads all names before it returns the first, in one piece: a million names block the event loop for two seconds.
 * There, a worker reads a large directory.
 *
 * @module
 */
import { isTurnOver, nextTurn } from "../async/event_loop.ts";
import { MacrotaskQueue } from "../async/macrotask.ts";
import { isDenoBefore } from "../system/deno_version.ts";

/** Minimum number of entries for which a worker reads the directory. */
const LARGE = 50_000;

/** Names in a piece. */
const PIECE = 200;

/**
 * The code of the worker. It is text, since a confined server may load no module from a file. The worker receives the path of
 * a directory. It sends the names in several pieces, joined by `/`, and then `null`.
 */
const WORKER = `
  onmessage = async ({ data: path }) => {
    const names = [];
    const send = () => {
      const piece = new TextEncoder().encode(names.splice(0).join("/"));
      postMessage(piece, [piece.buffer]);
    };
    for await (const { name, isDirectory } of Deno.readDir(path)) {
      if (!isDirectory && names.push(name) === ${PIECE}) send();
    }
    if (names.length > 0) send();
    postMessage(null);
  };
`;

/**
 * Reads the names of all entries that are not directories. The event loop has a turn after every few names.
 *
 * @param path the directory
 * @param expected number of entries at the last listing
 * @throws {Deno.errors.NotFound} If the directory does not exist.
 */
export async function* namesIn(path: string, expected: number): AsyncGenerator<readonly string[], undefined> {
  for await (const names of piecesOf(path, expected)) {
    yield names;
    if (isTurnOver()) await nextTurn();
  }
}

async function* piecesOf(path: string, expected: number): AsyncGenerator<readonly string[], undefined> {
  if (expected >= LARGE && isDenoBefore(2, 9)) {
    const pieces = namesByWorker(path);
    // If the worker cannot start, this thread reads the directory.
    const first = await pieces.next().catch(() => undefined);
    if (first !== undefined) {
      if (first.done) return;
      yield first.value;
      return yield* pieces;
    }
  }
  let names: string[] = [];
  for await (const { name, isDirectory } of Deno.readDir(path)) {
    if (isDirectory) continue;
    names.push(name);
    if (names.length < PIECE) continue;
    yield names;
    names = [];
  }
  yield names;
}

/** Lets a worker read the directory. */
async function* namesByWorker(path: string): AsyncGenerator<string[], undefined> {
  const worker = new Worker(`data:text/javascript,${encodeURIComponent(WORKER)}`, { type: "module" });
  const utf8 = new TextDecoder();
  const macrotasks = new MacrotaskQueue(Infinity);
  const pieces: Uint8Array[] = [];
  let isDone = false;
  let failure: Error | undefined;
  let changed = Promise.withResolvers<void>();
  const change = () => {
    changed.resolve();
    changed = Promise.withResolvers();
  };
  worker.onmessage = ({ data }: MessageEvent<Uint8Array | null>) => {
    if (data === null) isDone = true;
    else pieces.push(data);
    change();
  };
  worker.onerror = (event) => {
    event.preventDefault();
    failure = new Error(event.message);
    change();
  };
  try {
    worker.postMessage(path);
    for (let pauseAt = 0;;) {
      // Look for input often, since a 9P client receives only as many events in a turn as it has sent reads. But keep a
      // part of the time if the turns are long.
      const paused = performance.now();
      if (paused >= pauseAt) {
        await new Promise<void>((resolve) => macrotasks.next(resolve));
        const resumed = performance.now();
        pauseAt = resumed + (resumed - paused) / 4;
      }
      const piece = pieces.shift();
      if (piece !== undefined) yield utf8.decode(piece).split("/");
      else if (isDone) return;
      else if (failure !== undefined) throw failure;
      else await changed.promise;
    }
  } finally {
    worker.terminate();
    macrotasks.close();
  }
}
