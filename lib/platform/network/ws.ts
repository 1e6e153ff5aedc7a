// deno-lint-ignore-file no-import-prefix -- a program that imports a checkout lacks the import map
/**
 * The npm package `ws` with all its types, for the modules that run in no page.
 *
 * @module
 */
import type { Buffer } from "node:buffer";
import type * as Ws from "npm:@types/ws@^8.18.2";
import { loadWs } from "./ws_loader.ts";

export type { Ws };

/** The package's frame encoder. WORKAROUND(@types/ws 8.18.2): The types omit this export. */
interface Sender {
  /** Returns the pieces of a frame. */
  frame(payload: Buffer, options: { readonly opcode: number; readonly fin: boolean }): Buffer[];
}

/** The exports of the package. */
export type WsPackage = typeof Ws & { readonly Sender: Sender };

/** Returns the exports of the package. The first call takes about a tenth of a second. */
export function loadWsPackage(): Promise<WsPackage> {
  // The loader also goes into pages, and so declares only the client.
  return loadWs() as Promise<unknown> as Promise<WsPackage>;
}
