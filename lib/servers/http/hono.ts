/**
 * The parts of the library Hono that Ollie uses, to route requests and read their headers. Only this module names its
 * release.
 *
 * @module
 */
export type { Context } from "npm:hono@^5.0.10";
export { Hono } from "npm:hono@^5.0.10/tiny";
export { parseAccept } from "npm:hono@^5.0.10/utils/accept";
export { parse as parseCookies, serialize as serializeCookie } from "npm:hono@^5.0.10/utils/cookie";
