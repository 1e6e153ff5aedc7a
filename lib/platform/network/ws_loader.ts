/**
 * Loads the npm package `ws` on request, without permission for the environment.
 *
 * @module
 */
import { getDenoRuntime } from "../runtime/deno.ts";
import { getNodeProcess, importWithVariables } from "../runtime/node.ts";
import { importWs, type WsClient } from "./ws_import.js";

export type { WsClient };

let loading: Promise<WsClient> | undefined;

/** Returns the exports of the package. The first call takes about a tenth of a second. */
export function loadWs(): Promise<WsClient> {
  // `ws` reads two variables that turn off its native helpers.
  return loading ??= importWithVariables({ WS_NO_BUFFER_UTIL: "1", WS_NO_UTF_8_VALIDATE: "1" }, importWithRequire);
}

/** In a bundle that esbuild makes with `--format=esm`, the package gets Node's modules only from a global `require`. */
async function importWithRequire(): Promise<WsClient> {
  if ("require" in globalThis || getDenoRuntime() !== undefined) return await importWs();
  Reflect.set(globalThis, "require", getNodeProcess().getBuiltinModule);
  return await importWs().finally(() => Reflect.deleteProperty(globalThis, "require"));
}
