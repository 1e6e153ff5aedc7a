/**
 * Loads the npm package `ws` on request, without permission for the environment.
 *
 * @module
 */
import { getNodeProcess } from "../runtime/node.ts";
import { importWs, type WsClient } from "./ws_import.js";

export type { WsClient };

let loading: Promise<WsClient> | undefined;

/** Returns the exports of the package. The first call takes about a tenth of a second. */
export function loadWs(): Promise<WsClient> {
  return loading ??= importWithoutEnv();
}

async function importWithoutEnv(): Promise<WsClient> {
  const process = getNodeProcess();
  // `ws` reads two variables that turn off its native helpers. Deno throws if the program may not read them.
  const { env } = process;
  const isSet = { value: "1", configurable: true };
  // The program runs on during the import, and may copy or change its environment.
  process.env = new Proxy(Object.create(env, { WS_NO_BUFFER_UTIL: isSet, WS_NO_UTF_8_VALIDATE: isSet }), {
    deleteProperty: (_, name) => Reflect.deleteProperty(env, name),
    ownKeys: () => Reflect.ownKeys(env),
    getOwnPropertyDescriptor: (_, name) => Reflect.getOwnPropertyDescriptor(env, name),
  });
  return await importWs().finally(() => void (process.env = env));
}
