/**
 * Registers Iroh for the command line. Unlike `@ollie/ollie/iroh`, it keeps the native package out of the executable.
 *
 * @module
 */
import { registerIroh } from "../../backends/iroh/bus.ts";
import { importModule } from "../modules.ts";

export { serveIroh } from "../../servers/iroh/serve.ts";

registerIroh(() => importModule(new URL("../../backends/iroh/package.ts", import.meta.url)));
