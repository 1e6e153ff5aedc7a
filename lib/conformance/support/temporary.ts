/** Temporary directories for tests. */

/** A new directory. It is removed with its content at the end of the block. */
export interface TemporaryDirectory extends Disposable {
  /** Its path. */
  readonly path: string;
}

/** Creates a directory. */
export function temporaryDirectory(): TemporaryDirectory {
  const path = Deno.makeTempDirSync({ prefix: "ollie-" });
  return { path, [Symbol.dispose]: () => Deno.removeSync(path, { recursive: true }) };
}
