/** Loads the store with other values for its sizes, so that a few events take the paths of thousands. */
import assert from "node:assert/strict";
import { registerHooks } from "node:module";

const STORE_URL = new URL("../../../lib/backends/store/", import.meta.url).href;
const STEPS_URL = new URL("../../../lib/platform/async/steps.ts", import.meta.url).href;

/**
 * Imports a module, and replaces the values of constants in the modules of the store that it loads. They stay replaced
 * for the rest of the test file. That must not import the store in another way, and needs an isolate of its own: see
 * `OWN_ISOLATE` in `tools/test_suites.ts`.
 *
 * @param sizes the new values, by the names of the constants
 */
export async function importWithSizes<Module>(
  importModule: () => Promise<Module>,
  sizes: Readonly<Record<string, number>>,
): Promise<Module> {
  const missing = new Set(Object.keys(sizes));
  const replaceSize = (declaration: string, name: string) => {
    if (!(name in sizes)) return declaration;
    missing.delete(name);
    return `const ${name} = ${sizes[name]};`;
  };
  const hooks = registerHooks({
    load(url, context, loadNext) {
      const loaded = loadNext(url, context);
      if (loaded instanceof Promise || !(url.startsWith(STORE_URL) || url === STEPS_URL)) return loaded;
      return { ...loaded, source: String(loaded.source).replace(/\bconst ([A-Z_]+) = [\d_]+;/g, replaceSize) };
    },
  });
  const module = await importModule().finally(() => hooks.deregister());
  assert.deepEqual([...missing], [], "the store has no such constants, or was loaded before");
  return module;
}
