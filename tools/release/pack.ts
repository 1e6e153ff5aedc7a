/**
 * Packs the files that a hub serves into a module. That is kept in the repository, since Ollie also runs from source.
 *
 * @module
 */
import { buildServedFiles } from "./browser_bundle.ts";
import { ROOT } from "./program.ts";

const text = JSON.stringify(await buildServedFiles(), undefined, 2);
Deno.writeTextFileSync(new URL("lib/dashboard/served.json", ROOT), `${text}\n`);
