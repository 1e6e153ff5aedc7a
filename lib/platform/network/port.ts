/**
 * The channels between threads, behind one interface: a `MessagePort`, a `Worker` of the web or of Node, and the global
 * scope of a worker.
 *
 * @module
 */
import { hasBuiltinModules, loadBuiltinModule } from "../runtime/node.ts";
import { realTime } from "../time/clock.ts";

/** One end of a channel between threads. */
export type Port = WebPort | NodeWorker;

/** A `MessagePort`, a `Worker` of the web, or `self` in such a worker. */
export interface WebPort {
  /** Sends one message. */
  postMessage(text: string): unknown;
  /** Adds a listener. */
  addEventListener(type: string, listener: (event: object) => void): unknown;
  /** Removes a listener. */
  removeEventListener(type: string, listener: (event: object) => void): unknown;
  /** Starts to receive messages. Only a `MessagePort` has it. */
  start?(): unknown;
}

/** A `Worker` of `node:worker_threads`. */
export interface NodeWorker {
  /** The id of the thread; -1 once the worker has exited. */
  readonly threadId: number;
  /** Sends one message. */
  postMessage(text: string): unknown;
  /** Adds a listener. */
  on(type: string, listener: (value: unknown) => void): unknown;
  /** Removes a listener. */
  off(type: string, listener: (value: unknown) => void): unknown;
}

/**
 * Receives the messages of a port that are text or bytes. Others belong to the program, which may use the port, too.
 *
 * @param onClose called if the platform reports that the other end has closed or failed, which few platforms do
 * @returns a function that stops listening
 */
export function listenToPort(
  port: Port,
  onMessage: (data: unknown) => void,
  onClose: (reason: string) => void,
): () => void {
  const receive = (data: unknown) => {
    if (typeof data === "string" || data instanceof ArrayBuffer || ArrayBuffer.isView(data)) onMessage(data);
  };
  if (!("addEventListener" in port)) {
    const exit = () => onClose("the worker has exited");
    if (port.threadId === -1) realTime.queueMicrotask(exit);
    const listeners = Object.entries({ message: receive, exit });
    for (const [type, listener] of listeners) port.on(type, listener);
    return () => listeners.forEach(([type, listener]) => port.off(type, listener));
  }
  const listeners = Object.entries({
    message: (event: object) => receive("data" in event ? event.data : undefined),
    close: () => onClose("the connection ended"),
    error(event: object) {
      // In a browser, a worker outlives an uncaught exception. An error without a message means that it did not load.
      if (!("message" in event)) onClose("the worker did not load");
      else if ("Deno" in globalThis && "terminate" in port) onClose(`the worker has failed: ${event.message}`);
    },
  });
  for (const [type, listener] of listeners) port.addEventListener(type, listener);
  port.start?.();
  return () => listeners.forEach(([type, listener]) => port.removeEventListener(type, listener));
}

/** Closes a port of a `MessageChannel`. The channel between a worker and its parent stays open for the program. */
export function closePort(port: Port): void {
  if (!(port instanceof MessagePort)) return;
  const threads = hasBuiltinModules() ? loadBuiltinModule("node:worker_threads") : undefined;
  if (!Object.is(port, threads?.parentPort)) port.close();
}
