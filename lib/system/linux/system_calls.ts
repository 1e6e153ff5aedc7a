/**
 * The system calls that Ollie makes past Deno. The command line prepares them before it drops the permission to load a
 * library. A confined worker never has the library: it asks its process, as `system_calls_port.ts` describes.
 *
 * @module
 */
import { type InotifyQueue, openInotify } from "./inotify.ts";
import { openLibc } from "./libc.ts";
import { type Endpoints, shutDown } from "./shut_down.ts";

/** The system calls of a thread. */
export interface SystemCalls {
  /** Starts to watch a directory. Returns `undefined` if that is not possible. */
  openInotify(path: string): InotifyQueue | undefined;
  /** Shuts down TCP connections of this process, at once or soon. */
  shutDown(connections: readonly Endpoints[]): void;
}

let prepared: SystemCalls | undefined;

/** Prepares the system calls for the rest of this process, if it runs on Linux and may load a library. */
export function prepareSystemCalls(): void {
  const libc = prepared === undefined ? openLibc()?.symbols : undefined;
  if (libc === undefined) return;
  useSystemCalls({
    openInotify: (path) => openInotify(libc, path),
    shutDown: (connections) => shutDown(libc, connections),
  });
}

/** Sets the system calls of this thread. */
export function useSystemCalls(calls: SystemCalls): void {
  prepared = calls;
}

/** The system calls of this thread. A program that has not prepared them gets no watch, and keeps no library open. */
export const systemCalls: SystemCalls = {
  openInotify: (path) => prepared?.openInotify(path),
  shutDown(connections) {
    if (prepared !== undefined) return prepared.shutDown(connections);
    const library = openLibc();
    if (library === undefined) return;
    shutDown(library.symbols, connections);
    library.close();
  },
};
