/**
 * The parameters of a request of ntfy. A client may send each as a header or in the URL, by several names.
 *
 * @see https://docs.ntfy.sh/publish/#list-of-all-parameters
 * @module
 */
import { decodeHeader, stripHttpPriority } from "../http/event_message.ts";
import { NtfyError } from "./error.ts";

/** The names of each parameter, in lower case. The first one that a request has counts. */
const ALIASES = {
  message: ["x-message", "message", "m"],
  title: ["x-title", "title", "t"],
  priority: ["x-priority", "priority", "prio", "p"],
  tags: ["x-tags", "tags", "tag", "ta"],
  delay: ["x-delay", "delay", "x-at", "at", "x-in", "in"],
  click: ["x-click", "click"],
  icon: ["x-icon", "icon"],
  attach: ["x-attach", "attach", "a"],
  filename: ["x-filename", "filename", "file", "f"],
  markdown: ["x-markdown", "markdown", "md"],
  actions: ["x-actions", "actions", "action"],
  sequence_id: ["x-sequence-id", "sequence-id", "sid"],
  email: ["x-email", "x-e-mail", "email", "e-mail", "mail", "e"],
  call: ["x-call", "call"],
  cache: ["x-cache", "cache"],
  template: ["x-template", "template", "tpl"],
  unifiedpush: ["x-unifiedpush", "unifiedpush", "up"],
  poll_id: ["x-poll-id", "poll-id"],
  content_type: ["content-type", "content_type"],
  content_encoding: ["content-encoding"],
  poll: ["x-poll", "poll", "po"],
  since: ["x-since", "since", "si"],
  scheduled: ["x-scheduled", "scheduled", "sched"],
  id: ["x-id", "id"],
} as const satisfies Readonly<Record<string, readonly string[]>>;

/** The name of a parameter. A message in JSON uses the same name. */
export type ParameterName = keyof typeof ALIASES;

/** Values of parameters by their names. */
export type ParameterValues = { [_ in ParameterName]?: string };

/** Reads the parameters of one request. */
export class Parameters {
  readonly #headers: Headers;
  readonly #query: URLSearchParams;
  readonly #overrides: ParameterValues;

  /** @param overrides values from the request's path or body, which take precedence over its headers and query */
  constructor({ headers, url }: Request, overrides: ParameterValues = {}) {
    this.#headers = headers;
    this.#query = new URL(url).searchParams;
    this.#overrides = overrides;
  }

  /** Returns the value of a parameter; `undefined` if it is missing or empty. */
  get(name: ParameterName): string | undefined {
    const values = [
      this.#overrides[name],
      ...ALIASES[name].map((alias) => this.#readHeader(alias)),
      ...ALIASES[name].map((alias) => this.#query.get(alias)),
    ];
    return values.map((value) => value?.trim()).find((value) => value);
  }

  /** Returns the items of a parameter that is a list with commas. */
  list(name: ParameterName): string[] {
    return (this.get(name) ?? "").split(",").map((item) => item.trim()).filter((item) => item !== "");
  }

  /** Whether a parameter is `1`, `yes` or `true`. */
  isEnabled(name: ParameterName): boolean {
    return parseBoolean(this.get(name) ?? "") === true;
  }

  #readHeader(name: string): string {
    const value = this.#headers.get(name) ?? "";
    return decodeEncodedWords(decodeHeader(name === "priority" ? stripHttpPriority(value) : value));
  }
}

/** Parses a boolean; `undefined` if the text is not one. */
export function parseBoolean(text: string): boolean | undefined {
  if (/^(1|yes|true)$/i.test(text)) return true;
  return /^(0|no|false)$/i.test(text) ? false : undefined;
}

const PRIORITIES = new Map([["min", 1], ["low", 2], ["default", 3], ["high", 4], ["max", 5], ["urgent", 5]]);

/**
 * Reads a priority.
 *
 * @returns 1 to 5
 * @throws {NtfyError} If the text is neither such a number nor its name.
 */
export function parsePriority(text: string): number {
  const priority = /^[1-5]$/.test(text) ? Number(text) : PRIORITIES.get(text.toLowerCase());
  if (priority !== undefined) return priority;
  throw new NtfyError("priority", `a priority is 1 to 5, min, low, default, high or max; not ${JSON.stringify(text)}`);
}

/** An encoded word of RFC 2047, such as `=?UTF-8?Q?=C3=84pfel?=`. The space between two words is not text. */
const ENCODED_WORD = /=\?(utf-8|iso-8859-1|us-ascii)\?([bq])\?([^?]*)\?=(?:\s+(?==\?))?/gi;

/** Decodes the encoded words in a header. A malformed one stays as it is. */
function decodeEncodedWords(header: string): string {
  return header.replace(ENCODED_WORD, (word, charset: string, encoding: string, text: string) => {
    try {
      const bytes = encoding.toLowerCase() === "b" ? Uint8Array.fromBase64(text) : decodeQEncoding(text);
      return new TextDecoder(charset).decode(bytes);
    } catch {
      return word;
    }
  });
}

function decodeQEncoding(text: string): Uint8Array {
  if (/=(?![\da-f]{2})/i.test(text)) throw new SyntaxError("two hexadecimal digits must follow =");
  const parts = text.replaceAll("_", " ").match(/=..|./g) ?? [];
  return Uint8Array.from(parts, (part) => part[0] === "=" ? parseInt(part.slice(1), 16) : part.charCodeAt(0));
}
