/**
 * The browsers that the client and the dashboard support, and the script that pages can load.
 *
 * @module
 */

/** The entry of `spoke.js`. A hub serves it, and a release's archive has a copy. */
export const CLIENT_ENTRY = "lib/spoke/mod.ts";

/** The oldest supported versions. An older Safari lacks lookbehind in regular expressions, which has no polyfill. */
export const OLDEST_BROWSERS = { chrome: "111", firefox: "115", safari: "16.4" };

/** The `target` of esbuild, which rewrites newer syntax in scripts and style sheets. */
export const BROWSER_TARGETS = ["es2022", ...Object.entries(OLDEST_BROWSERS).map(([name, version]) => name + version)];

/** The module that esbuild injects into each bundle. */
export const POLYFILLS_PATH = "./tools/release/polyfills.js";
