// deno-lint-ignore-file no-import-prefix -- a program that imports a checkout lacks the import map
/**
 * The npm package `ws`, loaded without permission for the environment.
 *
 * While it loads, `ws` reads two variables that turn off its optional native helpers. Deno throws if the program may
 * not read them. So this module supplies both during the import.
 *
 * @module
 */
import type { Buffer } from "node:buffer";
import process from "node:process";
import type * as Ws from "npm:@types/ws@^8.18.0";

export type { Ws };

/** The package exports its frame encoder, but its types do not. */
interface Sender {
  /** Returns the pieces of a frame. */
  frame(payload: Buffer, options: { readonly opcode: number; readonly fin: boolean }): Buffer[];
}

const { env } = process;
process.env = Object.create(env, { WS_NO_BUFFER_UTIL: { value: "1" }, WS_NO_UTF_8_VALIDATE: { value: "1" } });

const loaded = await import("npm:ws@^8.23.0").finally(() => void (process.env = env));

/** The exports of the package. The cast adds the one that its types lack. */
export const ws = loaded as typeof Ws & { readonly Sender: Sender };
