/**
 * A bus for ntfy clients, over HTTP: {@linkcode serveNtfy} does what `ollie hub --ntfy` does.
 *
 * ```ts
 * import { openBus } from "@ollie/ollie";
 * import { serveNtfy } from "@ollie/ollie/ntfy";
 *
 * await using bus = await openBus("mem:");
 * await using served = serveNtfy(bus, { port: 0 });
 * console.log(`curl -d done ${served.url}/backup`);
 * ```
 *
 * @module
 */
export { serveNtfy } from "./serve.ts";
export * from "../shared/common_exports.ts";
export type { Served, ServeOptions } from "../shared/listening.ts";
export type { Access, TokenVerifier } from "../auth/access.ts";
