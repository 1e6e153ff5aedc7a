/** Temporary directories for tests. */
import { isDeno, loadNodeFs, system } from "../../platform/runtime/system.ts";

/** A new directory. It is removed with its content at the end of the block. */
export interface TemporaryDirectory extends Disposable {
  /** The path of the directory. */
  readonly path: string;
}

/** Creates a directory. */
export function temporaryDirectory(): TemporaryDirectory {
  // A bus resolves symbolic links, and the temporary directory of macOS is behind one.
  const path = system.realPathSync(isDeno ? Deno.makeTempDirSync({ prefix: "ollie-" }) : createWithNode());
  return { path, [Symbol.dispose]: () => system.removeSync(path, { recursive: true }) };
}

function createWithNode(): string {
  return loadNodeFs().mkdtempSync(`${globalThis.process.getBuiltinModule("node:os").tmpdir()}/ollie-`);
}
