/**
 * The library `string-width`, which counts the columns of a text on a terminal. Only this module names its release.
 *
 * @module
 */
export { default as measureWidth } from "npm:string-width@^9.0.0";
