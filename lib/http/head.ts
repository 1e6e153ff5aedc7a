/**
 * The head of an HTTP/1.1 request. An ambiguous one is refused, since a proxy in front of the server could read it in
 * the other way.
 *
 * @see https://www.rfc-editor.org/rfc/rfc9112
 * @module
 */
import { bytesOfCharacters, charactersOfBytes } from "../internal/bytes.ts";

/** A request is refused with a status. */
export class HttpError extends Error {
  /** The status of the answer. */
  readonly status: number;
  /** Further headers of the answer. */
  readonly headers: Readonly<Record<string, string>>;

  /**
   * @param status of the answer
   * @param message its body
   * @param headers further headers
   */
  constructor(status: number, message: string, headers: Readonly<Record<string, string>> = {}) {
    super(message);
    this.status = status;
    this.headers = headers;
  }
}

/** A request's head. */
export interface RequestHead {
  /** The method, such as `GET`. */
  readonly method: string;
  /** The request target: a path with its query, a whole URL, or `*`. */
  readonly target: string;
  /** The minor version: 1 for HTTP/1.1. */
  readonly minor: 0 | 1;
  /** The header fields, in their order. A byte of a value is a character. */
  readonly fields: [name: string, value: string][];
  /** The same. */
  readonly headers: Headers;
  /** The length of the body in bytes; `undefined` if it is chunked. */
  readonly length: number | undefined;
  /** Whether the client may send another request on the connection. */
  readonly keepAlive: boolean;
}

/** Maximum number of header fields. */
const MAX_FIELDS = 200;

/** A token of RFC 9110: names of methods and fields. */
const TOKEN = /^[!#$%&'*+.^_`|~0-9A-Za-z-]+$/;

/** The value of a field. */
const VALUE = /^[\t\x20-\x7e\x80-\xff]*$/;

const utf8 = new TextDecoder("utf-8", { fatal: true });

/**
 * Finds the end of a head.
 *
 * @param bytes what has arrived so far
 * @param from number of bytes that earlier calls have searched
 * @returns the length of the head, with the empty line that ends it; -1 if it has not arrived whole
 */
export function headLength(bytes: Uint8Array, from: number): number {
  for (let at = bytes.indexOf(LF, Math.max(0, from - 3)); at >= 0; at = bytes.indexOf(LF, at + 1)) {
    if (bytes[at + 1] === LF) return at + 2;
    if (bytes[at + 1] === CR && bytes[at + 2] === LF) return at + 3;
  }
  return -1;
}

const LF = 10;
const CR = 13;

/**
 * Parses a head.
 *
 * @param bytes the head, with the empty line that ends it
 * @throws {HttpError} If it is malformed or ambiguous.
 */
export function parseHead(bytes: Uint8Array): RequestHead {
  const [requestLine, ...lines] = charactersOfBytes(bytes).replace(/\r?\n\r?\n$/, "").split(/\r?\n/);
  // A path that a user has typed may be UTF-8.
  const [, method, target, minor] = /^(\S+) ([\x21-\x7e\x80-\xff]+) HTTP\/1\.([01])$/.exec(requestLine) ?? [];
  if (method === undefined || !TOKEN.test(method)) throw new HttpError(400, "this is not an HTTP/1.1 request");
  if (lines.length > MAX_FIELDS) throw new HttpError(431, `there are more than ${MAX_FIELDS} header fields`);
  const fields: [string, string][] = [];
  let hosts = 0;
  for (const line of lines) {
    const colon = line.indexOf(":");
    const [name, value] = [line.slice(0, colon), trimmed(line.slice(colon + 1))];
    if (colon < 0 || !TOKEN.test(name) || !VALUE.test(value)) throw new HttpError(400, "a header field cannot be read");
    if (name.toLowerCase() === "host") hosts++;
    fields.push([name, value]);
  }
  if (hosts > 1 || (hosts === 0 && minor === "1")) throw new HttpError(400, "a request must have one Host");
  const headers = new Headers(fields);
  const connection = tokensOf(headers.get("connection"));
  return {
    method,
    target: decodeTarget(target),
    minor: minor === "1" ? 1 : 0,
    fields,
    headers,
    length: bodyLength(headers, minor === "1"),
    keepAlive: minor === "1" && !connection.includes("close"),
  };
}

/**
 * Removes the spaces and tabs around the value of a header field. `Headers` would do that, too. But Deno takes 5 s if
 * the value also has 60,000 spaces inside.
 */
function trimmed(value: string): string {
  let [start, end] = [0, value.length];
  while (start < end && " \t".includes(value[start])) start++;
  while (start < end && " \t".includes(value[end - 1])) end--;
  return value.slice(start, end);
}

/** Returns the members of a list in a header field, in lower case. */
export function tokensOf(value: string | null): string[] {
  return (value ?? "").split(",").map((token) => token.trim().toLowerCase());
}

function decodeTarget(target: string): string {
  try {
    return utf8.decode(bytesOfCharacters(target));
  } catch {
    throw new HttpError(400, "the path is not UTF-8");
  }
}

function bodyLength(headers: Headers, chunks: boolean): number | undefined {
  const length = headers.get("content-length");
  const coding = headers.get("transfer-encoding");
  if (coding === null) {
    if (length === null) return 0;
    if (!/^\d{1,15}$/.test(length)) throw new HttpError(400, "the Content-Length is not a number");
    return Number(length);
  }
  if (length !== null || !chunks) {
    throw new HttpError(400, "a body must have a Content-Length or be chunked, and not both");
  }
  if (coding.trim().toLowerCase() !== "chunked") {
    throw new HttpError(501, "the only supported Transfer-Encoding is chunked");
  }
  return undefined;
}

/**
 * Returns the URL of a request.
 *
 * @param head of the request
 * @param scheme of the server: `http` or `https`
 * @param address the server's own address, for a request without a `Host`
 * @throws {HttpError} If the host or the target is malformed.
 */
export function urlOf({ method, target, headers }: RequestHead, scheme: string, address: string): string {
  const host = headers.get("host") ?? address;
  if (!HOST.test(host)) throw new HttpError(400, "the Host is malformed");
  const own = `${scheme}://${host}`;
  const url = target.startsWith("/")
    ? `${own}${target}`
    : target === "*" && method === "OPTIONS"
    ? `${own}/`
    : HOST.test(/^https?:\/\/([^/?]*)/i.exec(target)?.[1] ?? "")
    ? target
    : undefined;
  if (url === undefined) throw new HttpError(400, "the request target is not a path");
  if (!URL.canParse(url)) throw new HttpError(400, "the Host is malformed");
  return url;
}

/**
 * A name or an address, and perhaps a port. It has no character that would give the URL another host. A name has 253
 * characters at most: `URL` can take 30 ms for one of 30,000.
 */
const HOST = /^(\[[\da-f:.]+\]|[^\s@/?#\\:[\]]{1,253})(:\d{0,5})?$/i;
