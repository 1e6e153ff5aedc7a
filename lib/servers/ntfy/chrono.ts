/**
 * The part of the library `chrono-node` that Ollie uses, to read times in English. Only this module names its release.
 *
 * @module
 */
export { parse as findTimes } from "npm:chrono-node@^2.10.4/en";
