/**
 * Serves the dashboard: the files in `dashboard/served/`. `deno task page` bundles its script from the other modules in
 * `dashboard/`.
 *
 * @module
 */
import { BusError } from "../../bus/errors.ts";
import { sizedResponse } from "../../http/response.ts";
import { reasonOf } from "../../internal/errors.ts";

/** Content types by file name extension. */
const TYPES: Readonly<Record<string, string>> = {
  html: "text/html; charset=utf-8",
  css: "text/css; charset=utf-8",
  js: "text/javascript; charset=utf-8",
  svg: "image/svg+xml",
};

const SERVED = new URL("../dashboard/served/", import.meta.url);

/** The page and the files that it loads. */
const FILES = ["index.html", "icon.svg", "page.css", "page.js"];

/**
 * The page may load files from this hub, and talk to this hub, but to no other server. No page may put it in a frame.
 */
const SECURITY = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "connect-src 'self'",
  "img-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
].join("; ");

/** The dashboard's files, by the paths of their URLs. */
export type PageFiles = ReadonlyMap<string, Uint8Array<ArrayBuffer>>;

/**
 * Reads the dashboard's files, from where this module was loaded.
 *
 * @throws {BusError} If one of them cannot be read.
 */
export async function readPage(): Promise<PageFiles> {
  return new Map(
    await Promise.all(FILES.map(async (name) => {
      const path = name === "index.html" ? "/" : `/page/${name}`;
      return [path, await contentOf(new URL(name, SERVED))] as const;
    })),
  );
}

/** The dashboard. */
export class Page {
  readonly #files: PageFiles;

  /** @param files the files that {@linkcode readPage} has read */
  constructor(files: PageFiles) {
    this.#files = files;
  }

  /**
   * Responds to a request for one of its files.
   *
   * @param pathname path of the URL
   * @returns `undefined` if there is no such file
   */
  respond(pathname: string): Response | undefined {
    const content = this.#files.get(pathname);
    if (content === undefined) return undefined;
    const extension = pathname === "/" ? "html" : pathname.slice(pathname.lastIndexOf(".") + 1);
    return sizedResponse(content, {
      headers: {
        "content-type": TYPES[extension],
        "content-security-policy": SECURITY,
        "referrer-policy": "no-referrer",
        "cache-control": "no-cache",
      },
    });
  }
}

/** Reads a file from a disk, an executable or a registry. */
async function contentOf(url: URL): Promise<Uint8Array<ArrayBuffer>> {
  try {
    if (url.protocol === "file:") return await Deno.readFile(url);
    const response = await fetch(url);
    const content = new Uint8Array(await response.arrayBuffer());
    if (!response.ok) throw new Error(`the answer was ${response.status}`);
    return content;
  } catch (error) {
    throw new BusError(`cannot load the dashboard from ${url}: ${reasonOf(error)}`, { cause: error });
  }
}
