/**
 * A bus as files, over 9P: {@linkcode serveNinep} serves one to mounts and to 9P clients.
 *
 * ```ts
 * import { openBus } from "@ollie/ollie";
 * import { serveNinep } from "@ollie/ollie/ninep";
 *
 * await using bus = await openBus("mem:");
 * await using served = await serveNinep(bus, { listen: `unix:${Deno.makeTempDirSync()}/ollie` });
 * console.log(`ollie 9p -a ${served.addresses[0]} read event`);
 * ```
 *
 * @module
 */
export { type ServedNinep, serveNinep, type ServeNinepOptions } from "./serve.ts";
