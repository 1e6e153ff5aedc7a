/**
 * The types of `ws_import.js`.
 *
 * @module
 */
import type { Duplex } from "../runtime/node.ts";

/** The client of the package. `@types/ws` would bring the types of Node into pages. */
export interface WsClient {
  readonly WebSocket: new (url: string, protocols: string[], options: {
    perMessageDeflate: boolean;
    headers: Record<string, string>;
    finishRequest(request: { setHeader(name: string, value: string): void; end(): void }): void;
    createConnection(options: unknown, done: (error: unknown, stream?: Duplex) => void): void;
  }) => WebSocket;
}

/** Imports the package, which reads the environment. */
export function importWs(): Promise<WsClient>;
