/**
 * Deno, for the modules that also run in browsers, Node and Bun. Its types are missing there, too.
 *
 * @module
 */

/** The parts of Deno that these modules use. */
export interface DenoRuntime {
  readonly build: { readonly standalone: boolean; readonly os: string };
  readonly errors: Readonly<Record<string, new (message?: string) => Error>>;
  readonly env: {
    get(name: string): string | undefined;
    set(name: string, value: string): void;
    delete(name: string): void;
  };
  readonly permissions: { querySync(descriptor: { name: "env"; variable?: string }): { readonly state: string } };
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
