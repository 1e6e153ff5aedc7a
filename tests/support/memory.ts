/** Gives the servers within a test the limits of 512 MB, on each machine. The tasks preload it. */
import { sizeCeilings } from "../../lib/platform/runtime/memory_ceilings.ts";

sizeCeilings(512 * 1024 * 1024);
