/**
 * The parts of the library Hono that Ollie uses, to route requests and read their headers. Only this module names its
 * release.
 *
 * @module
 */
export type { Context } from "npm:hono@^5.0.9";
export { Hono } from "npm:hono@^5.0.9/tiny";
export { parseAccept } from "npm:hono@^5.0.9/utils/accept";
export { parse as parseCookies, serialize as serializeCookie } from "npm:hono@^5.0.9/utils/cookie";
