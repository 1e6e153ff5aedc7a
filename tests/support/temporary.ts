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

/**
 * Returns a port of 127.0.0.1 that is free now, for a program that cannot choose one itself, or a server that restarts.
 * It is below the ephemeral ports, which the system may give to any connection while the server is down. So is the port
 * 10,000 higher, which a server of a Redis cluster also uses.
 */
export function freePort(): number {
  for (;;) {
    const port = 12_000 + Math.floor(Math.random() * 10_000);
    try {
      Deno.listen({ hostname: "127.0.0.1", port }).close();
      return port;
    } catch (error) {
      if (!(error instanceof Deno.errors.AddrInUse)) throw error;
    }
  }
}
