/** An npm registry on this machine, with packages that are not published yet. */
import { createHash } from "node:crypto";
import { gunzipSync } from "node:zlib";
import { unpackTar } from "modern-tar";

interface Manifest {
  readonly name: string;
  readonly version: string;
}

/** Serves packages until it is disposed of. */
export class NpmRegistry implements AsyncDisposable {
  readonly #packages = new Map<string, { readonly manifest: Manifest; readonly archive: Uint8Array }>();
  readonly #server: Deno.HttpServer<Deno.NetAddr>;

  /** Starts the registry. */
  constructor() {
    this.#server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, ({ url }) => this.#answer(url));
  }

  /** The address for `npm --registry`. */
  get url(): string {
    return `http://127.0.0.1:${this.#server.addr.port}/`;
  }

  /** Adds a package in the form for `npm publish`. */
  async publish(archive: Uint8Array): Promise<void> {
    const [{ data }] = await unpackTar(gunzipSync(archive), { filter: ({ name }) => name === "package/package.json" });
    const manifest: Manifest = JSON.parse(new TextDecoder().decode(data));
    this.#packages.set(manifest.name, { manifest, archive });
  }

  #answer(url: string): Response {
    const path = decodeURIComponent(new URL(url).pathname.slice(1));
    const found = this.#packages.get(path.replace(/\.tgz$/, ""));
    if (found === undefined) return new Response("there is no such package", { status: 404 });
    const { manifest, archive } = found;
    if (path.endsWith(".tgz")) return new Response(new Uint8Array(archive));
    const { name, version } = manifest;
    const integrity = `sha512-${createHash("sha512").update(archive).digest("base64")}`;
    const dist = { tarball: `${this.url}${name}.tgz`, integrity };
    return Response.json({ name, "dist-tags": { latest: version }, versions: { [version]: { ...manifest, dist } } });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#server.shutdown();
  }
}
