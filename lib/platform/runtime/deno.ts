/**
 * Deno, for the modules that also run in browsers, Node and Bun. Its types are missing there, too.
 *
 * @module
 */

/** The parts of Deno that these modules use. */
export interface DenoRuntime {
  readonly build: { readonly standalone: boolean; readonly os: string };
  readonly env: {
    get(name: string): string | undefined;
    set(name: string, value: string): void;
    delete(name: string): void;
  };
  readonly permissions: { querySync(descriptor: { name: "env"; variable: string }): { readonly state: string } };
  statSync(path: URL): unknown;
  connect(
    options: { hostname: string; port: number; signal?: AbortSignal },
  ): Promise<DenoConnection & { setNoDelay(): void }>;
  startTls(connection: DenoConnection, options: { hostname: string; caCerts: string[] }): Promise<DenoConnection>;
  createHttpClient(options: {
    caCerts: string[];
    proxy?: { url: string; basicAuth?: { username: string; password: string } };
  }): { close(): void };
}

/** The parts of `Deno.Conn` that these modules use. */
export interface DenoConnection {
  read(buffer: Uint8Array): Promise<number | null>;
  write(bytes: Uint8Array): Promise<number>;
  closeWrite(): Promise<void>;
  close(): void;
}

/** Returns Deno; `undefined` in another runtime. */
export function getDenoRuntime(): DenoRuntime | undefined {
  // The types of other runtimes lack this member.
  return (globalThis as { readonly Deno?: DenoRuntime }).Deno;
}

/**
 * Returns the specifier for a computed import. A compiled program would look for a module that it lacks in `/tmp`,
 * where any user can put one. Its `stat` sees only the embedded files. Ollie's own bundle has an import map instead.
 *
 * @throws {Error} If this is a compiled program without that module.
 */
export function locateModule(url: URL): string {
  const deno = getDenoRuntime();
  try {
    if (deno?.build.standalone && url.protocol === "file:" && url.pathname.endsWith(".ts")) deno.statSync(url);
  } catch (cause) {
    throw new Error(`cannot load ${url}: this program lacks it; add it with deno compile --include`, { cause });
  }
  return url.href;
}
