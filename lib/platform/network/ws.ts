// deno-lint-ignore-file no-import-prefix -- a program that imports a checkout lacks the import map
/**
 * The npm package `ws`, for the modules that always need it.
 *
 * @module
 */
import type { Buffer } from "node:buffer";
import type * as Ws from "npm:@types/ws@^8.18.0";
import { loadWs } from "./ws_loader.ts";

export type { Ws };

/** The package's frame encoder, which it exports but its types omit. */
interface Sender {
  /** Returns the pieces of a frame. */
  frame(payload: Buffer, options: { readonly opcode: number; readonly fin: boolean }): Buffer[];
}

const loaded: unknown = await loadWs();

/** The exports of the package. The cast adds the one that its types lack. */
export const ws = loaded as typeof Ws & { readonly Sender: Sender };
