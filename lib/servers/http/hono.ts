/**
 * The parts of the library Hono that Ollie uses, to route requests. Only this module names its release.
 *
 * @module
 */
export type { Context } from "npm:hono@^4.13.0";
export { Hono } from "npm:hono@^4.13.0/tiny";
