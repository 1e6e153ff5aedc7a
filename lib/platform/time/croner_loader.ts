/**
 * Lets an entry point choose how `croner` loads. The library imports `register_croner.ts`, which bundlers follow.
 * WORKAROUND(Deno 2.9.6): On a directory, the command line avoids that module: a new checkout would first download all
 * packages of `deno.lock`.
 *
 * @module
 */
import type { Croner } from "./croner.ts";

/** The loader of `croner`. The entry point replaces its `load`. */
export const cronerLoader = {
  load: (): Promise<typeof Croner> => Promise.reject(new Error('cannot load croner: import "@ollie/ollie" first')),
};
