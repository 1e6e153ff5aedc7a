/**
 * Serves a text that never changes while the server runs: compressed, and only if the client's copy is out of date.
 *
 * @module
 */
import { createSizedResponse } from "./app.ts";
import { parseAccept } from "./hono.ts";

/** The content codings, the smaller one first. Without TLS, browsers accept Brotli only from their own machine. */
const ENCODINGS = ["br", "gzip"] as const;

/** Compression blocks the event loop: for 20 ms at this quality, and for 300 ms at the best, which saves 8 %. */
const BROTLI_QUALITY = 5;

/**
 * Creates the handler of a file. It compresses the text once, at the first request.
 *
 * @param headers the headers of each response, including its `content-type`
 * @param brotli the text compressed with Brotli, if that was done at build time
 */
export function createFileHandler(
  text: string,
  headers: Readonly<Record<string, string>>,
  brotli?: Uint8Array,
): (request: Request) => Promise<Response> {
  let encoded: ReturnType<typeof encodeFile> | undefined;
  return async (request) => {
    const { bodies, tag } = await (encoded ??= encodeFile(text, brotli));
    // The tag is weak, since all encodings share it.
    const caching = { "etag": `W/"${tag}"`, "cache-control": "no-cache", "vary": "accept-encoding" };
    if (matchesEntityTag(tag, request.headers.get("if-none-match") ?? undefined)) {
      return new Response(null, { status: 304, headers: caching });
    }
    // Browsers list gzip first, so the order of the server counts.
    const accepted = parseAccept(request.headers.get("accept-encoding")?.toLowerCase() ?? "");
    const encoding = ENCODINGS.find((name) => accepted.some(({ type, q }) => type === name && q > 0));
    return createSizedResponse(bodies[encoding ?? "identity"], {
      headers: { ...headers, ...caching, ...encoding && { "content-encoding": encoding } },
    });
  };
}

/** Whether an `If-None-Match` names a tag, weak or strong. `tag` has no quotes. */
export function matchesEntityTag(tag: string, ifNoneMatch = ""): boolean {
  return ifNoneMatch.trim() === "*" || ifNoneMatch.matchAll(/"([^"]*)"/g).some(([, named]) => named === tag);
}

async function encodeFile(text: string, brotli: Uint8Array | undefined) {
  const { brotliCompressSync, constants, gzipSync } = await import("node:zlib");
  const identity = new TextEncoder().encode(text);
  const br = brotli ?? brotliCompressSync(identity, { params: { [constants.BROTLI_PARAM_QUALITY]: BROTLI_QUALITY } });
  const digest = new DataView(await crypto.subtle.digest("SHA-256", identity));
  return { bodies: { identity, br, gzip: gzipSync(identity) }, tag: digest.getBigUint64(0).toString(36) };
}
