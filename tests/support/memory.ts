/** Gives the servers within a test the limits of 512 MB, on each machine. `deno task test` preloads this module. */
import { sizeCeilings } from "../../lib/platform/runtime/memory_ceilings.ts";

sizeCeilings(512 * 1024 * 1024);
