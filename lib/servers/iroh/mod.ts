/**
 * A hub over Iroh: QUIC between peers that need no public address. {@linkcode serveIroh} does what `ollie hub --iroh`
 * does, and {@linkcode irohTransport} connects a `Spoke` to such a hub. Importing this module also lets
 * `openBus` open `iroh://…`.
 *
 * This module brings the native library of Iroh, which needs `--allow-ffi`. The library can use the network even if the
 * program may not.
 *
 * ```ts
 * import { openBus } from "@ollie/ollie";
 * import { serveHub } from "@ollie/ollie/hub";
 * import { serveIroh } from "@ollie/ollie/iroh";
 *
 * await using bus = await openBus("mem:");
 * await using hub = await serveHub(bus, { port: 0 });
 * await using iroh = await serveIroh(hub, { hostname: "127.0.0.1" });
 * console.log(`ollie sub ${iroh.address}`);
 * ```
 *
 * @module
 */
import { registerIroh } from "../../backends/iroh/bus.ts";
import * as library from "../../backends/iroh/package.ts";

export { irohTransport } from "../../backends/iroh/client.ts";
export { type ServedIroh, serveIroh, type ServeIrohOptions } from "./serve.ts";
export type { ServedHub } from "../hub/serve.ts";

registerIroh(() => Promise.resolve(library));
