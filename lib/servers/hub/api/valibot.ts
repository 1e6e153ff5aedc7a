/**
 * The library Valibot, whose schemas validate the hub's requests. Only this module names its release.
 *
 * @module
 */
export * from "npm:valibot@^1.6.0";
