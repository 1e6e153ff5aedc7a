/**
 * The parts of the library Hono that Ollie uses, to route requests. Only this module names its release.
 *
 * @module
 */
export type { Context } from "npm:hono@^5.0.7";
export { Hono } from "npm:hono@^5.0.7/tiny";
