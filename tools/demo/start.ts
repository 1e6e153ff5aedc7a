/**
 * Starts the demo for a newcomer, with `deno run -qA`. That lists no downloads, so this module says why the first run
 * takes longer. WORKAROUND(Deno 2.9.6): `deno task` downloads all packages before its command could say so.
 *
 * @module
 */
import { existsSync } from "node:fs";

if (!existsSync(new URL(import.meta.resolve("hono")))) console.error("Downloading packages, only for this first run.");
// With a literal name, Deno would download them before the line above.
await import(import.meta.resolve("./main.ts"));
