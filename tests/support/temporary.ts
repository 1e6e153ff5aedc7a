/** Directories and ports that a test uses for a while. */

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

/** Returns whether a file exists. */
export function exists(path: string): boolean {
  try {
    Deno.statSync(path);
    return true;
  } catch {
    return false;
  }
}

/** Returns a port of 127.0.0.1 that is free now, for a program that cannot choose one itself. */
export function freePort(): number {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  return listener.addr.port;
}
