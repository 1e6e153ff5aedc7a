/**
 * Loads the npm package `ws` on request, without permission for the environment.
 *
 * @module
 */
import { type Duplex, getNodeProcess } from "../runtime/node.ts";

/** The client of the package. `@types/ws` would bring the types of Node into pages. */
export interface WsClient {
  readonly WebSocket: new (url: string, protocols: string[], options: {
    perMessageDeflate: boolean;
    headers: Record<string, string>;
    finishRequest(request: { setHeader(name: string, value: string): void; end(): void }): void;
    createConnection(options: unknown, done: (error: unknown, stream?: Duplex) => void): void;
  }) => WebSocket;
}

/**
 * The clients import the package by this constant, which tools do not follow. With a literal, the bundlers of pages would
 * fail, and Deno would download packages for each program that imports `openBus`. Ollie's own bundler inlines it.
 */
export const WS_PACKAGE = "npm:ws@^8.23.0";

let loading: Promise<WsClient> | undefined;

/** Returns the exports of the package. The first call takes about a tenth of a second. */
export function loadWs(
  importWs = () => import(/* @vite-ignore */ /* webpackIgnore: true */ WS_PACKAGE),
): Promise<WsClient> {
  return loading ??= importWithoutEnv(importWs);
}

async function importWithoutEnv(importWs: () => Promise<WsClient>): Promise<WsClient> {
  const process = getNodeProcess();
  // `ws` reads two variables that turn off its native helpers. Deno throws if the program may not read them.
  const { env } = process;
  const isSet = { value: "1", configurable: true };
  // The program runs on during the import, and may copy its environment.
  process.env = new Proxy(Object.create(env, { WS_NO_BUFFER_UTIL: isSet, WS_NO_UTF_8_VALIDATE: isSet }), {
    ownKeys: () => Reflect.ownKeys(env),
    getOwnPropertyDescriptor: (_, name) => Reflect.getOwnPropertyDescriptor(env, name),
  });
  return await importWs().finally(() => void (process.env = env));
}
