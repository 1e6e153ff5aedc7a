/**
 * A bus for MQTT clients 3.1.1 and 5, over TCP and WebSocket: {@linkcode serveMqtt} does what `ollie hub --mqtt` does.
 *
 * ```ts
 * import { openBus } from "@ollie/ollie";
 * import { serveMqtt } from "@ollie/ollie/mqtt";
 *
 * await using bus = await openBus("mem:");
 * await using served = await serveMqtt(bus, { port: 0 });
 * console.log(`mosquitto_sub -L ${served.url}/color`);
 * ```
 *
 * @module
 */
export { serveMqtt, type ServeMqttOptions } from "./serve.ts";
export * from "../shared/common_exports.ts";
export type { Served, ServeOptions } from "../shared/listening.ts";
export type { Access, TokenVerifier } from "../auth/access.ts";
