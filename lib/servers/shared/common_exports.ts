/**
 * The exports that the entry points of the hub, of MQTT and of ntfy share: tokens, limits and certificates.
 *
 * @module
 */
export type { Certificate } from "../../platform/network/listener.ts";
export { ClientLimiter, type ClientLimiterOptions } from "../auth/limiter.ts";
export { Tokens, TokensError } from "../auth/tokens.ts";
export type { ClientLimits } from "../auth/usage.ts";
