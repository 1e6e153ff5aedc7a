/**
 * Makes system calls for a confined worker. With the C library, an attacker who controls the worker could do anything. So
 * its process offers only this: to watch one directory, and to shut down connections.
 *
 * @module
 */
import type { InotifyQueue } from "./inotify.ts";
import type { Endpoints } from "./shut_down.ts";
import type { SystemCalls } from "./system_calls.ts";

/** A request of the worker. The process answers the first kind in `result`, and then sends watch events over `port`. */
type SystemCall =
  | { readonly path: string; readonly port: MessagePort; readonly result: Int32Array }
  | { readonly connections: readonly Endpoints[] };

const PENDING = 0;
const OPENED = 1;
const FAILED = 2;

/**
 * Answers the requests of a worker, until the port is closed.
 *
 * @param port leads to {@linkcode systemCallsOver} in the worker
 * @param calls the system calls of this thread
 * @param directory the only path that the worker may watch
 */
export function serveSystemCalls(port: MessagePort, calls: SystemCalls, directory: string | undefined): void {
  port.onmessage = ({ data }: MessageEvent<SystemCall>) => {
    if ("connections" in data) return calls.shutDown(data.connections);
    const queue = directory !== undefined && data.path === directory ? calls.openInotify(directory) : undefined;
    if (queue === undefined) data.port.close();
    else serveQueue(data.port, queue);
    Atomics.store(data.result, 0, queue === undefined ? FAILED : OPENED);
    Atomics.notify(data.result, 0);
  };
}

/** Reads only on request. So the watch events of a busy worker wait in the kernel, which limits their number. */
function serveQueue(port: MessagePort, queue: InotifyQueue): void {
  port.onmessage = async ({ data }: MessageEvent<keyof InotifyQueue>) => {
    if (data === "read") return port.postMessage(await queue.read());
    queue.close();
    port.close();
  };
}

/**
 * Returns the system calls of a worker.
 *
 * @param port leads to {@linkcode serveSystemCalls} in another thread
 */
export function systemCallsOver(port: MessagePort): SystemCalls {
  return {
    shutDown: (connections) => port.postMessage({ connections } satisfies SystemCall),
    openInotify(path) {
      const { port1: own, port2: remote } = new MessageChannel();
      const result = new Int32Array(new SharedArrayBuffer(4));
      port.postMessage({ path, port: remote, result } satisfies SystemCall, [remote]);
      // The watch must exist before the caller lists the directory.
      Atomics.wait(result, 0, PENDING);
      if (Atomics.load(result, 0) === OPENED) return queueOver(own);
      own.close();
      return undefined;
    },
  };
}

function queueOver(port: MessagePort): InotifyQueue {
  let answer: ((bytes: Uint8Array) => void) | undefined;
  let isClosed = false;
  port.onmessage = ({ data }: MessageEvent<Uint8Array>) => answer?.(data);
  return {
    read() {
      if (isClosed) return Promise.resolve(new Uint8Array());
      port.postMessage("read");
      return new Promise((resolve) => answer = resolve);
    },
    close() {
      isClosed = true;
      port.postMessage("close");
      port.close();
      answer?.(new Uint8Array());
    },
  };
}
