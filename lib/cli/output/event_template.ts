/**
 * A template for printed events, such as `{time} {topic} {payload}`.
 *
 * @module
 */
import type { RawEvent } from "../../core/event/event.ts";
import { escapeTerminators, formatPayloadText } from "../../core/event/text.ts";
import { sanitizeTopic } from "../../core/event/topic.ts";
import { UsageError } from "../errors.ts";
import { formatList } from "../options/args.ts";

const utf8 = new TextEncoder();

/** Fields of an event that a template can name. */
const FIELD_GETTERS: Readonly<Record<string, (event: RawEvent) => Uint8Array>> = {
  id: ({ id }) => utf8.encode(id),
  time: ({ time }) => utf8.encode(time),
  topic: ({ topic }) => utf8.encode(sanitizeTopic(topic)),
  payload: formatPayloadText,
};

const HEADER_PREFIX = "headers.";

const ESCAPES: Readonly<Record<string, string>> = { n: "\n", t: "\t", "0": "\0", "\\": "\\", "{": "{" };

/** An escape, the name of a field in braces, or plain text. Any other backslash or `{` is an error. */
const TOKEN_PATTERN = /\\(?<escaped>[^])|\{(?<name>[^{}]*)\}|(?<text>[^\\{]+)|(?<wrong>[^])/g;

/** A template that has been parsed. */
export interface EventTemplate {
  /** Whether the template itself ends in a newline or a NUL character, so that none has to follow an event. */
  readonly hasTerminator: boolean;
  /**
   * Formats an event.
   *
   * @param sanitize escapes a part of the event for the output
   */
  format(event: RawEvent, sanitize: (bytes: Uint8Array) => Uint8Array): Uint8Array[];
}

/**
 * Parses a template.
 *
 * `{id}`, `{time}`, `{topic}`, `{payload}` and `{headers.NAME}` stand for the fields of an event. A header that an
 * event lacks is empty. The escapes are `\n`, `\t`, `\0`, `\\` and `\{`.
 *
 * @param endsInNul whether the caller writes a NUL character after each event
 * @throws {UsageError} If the template names another field, or is not complete.
 */
export function parseTemplate(text: string, option: string, endsInNul = false): EventTemplate {
  const parts: (Uint8Array | ((event: RawEvent) => Uint8Array))[] = [];
  let trailingLiteral = "";
  for (const { groups: { escaped, name, text: plain, wrong: invalid } = {} } of text.matchAll(TOKEN_PATTERN)) {
    if (name !== undefined) {
      parts.push(createFieldGetter(name, option));
      trailingLiteral = "";
      continue;
    }
    if (invalid === "{") throw new UsageError(`${option}: a "{" has no closing "}"; write \\{ for a brace`);
    const literal = plain ?? (escaped === undefined ? undefined : ESCAPES[escaped]);
    if (literal === undefined) {
      const escapes = formatList(Object.keys(ESCAPES).map((key) => `\\${key}`), "and");
      throw new UsageError(`${option}: \\${escaped ?? ""} is not an escape sequence; the valid ones are ${escapes}`);
    }
    parts.push(utf8.encode(literal));
    trailingLiteral = literal;
  }
  const terminator = endsInNul || trailingLiteral.endsWith("\0") ? "nul" : "line";
  return {
    hasTerminator: /[\n\0]$/.test(trailingLiteral),
    format: (event, sanitize) =>
      parts.map((part) => part instanceof Uint8Array ? part : sanitize(escapeTerminators(part(event), terminator))),
  };
}

function createFieldGetter(name: string, option: string): (event: RawEvent) => Uint8Array {
  if (Object.hasOwn(FIELD_GETTERS, name)) return FIELD_GETTERS[name];
  if (name.startsWith(HEADER_PREFIX) && name.length > HEADER_PREFIX.length) {
    const header = name.slice(HEADER_PREFIX.length).toLowerCase();
    return ({ headers = {} }) => utf8.encode(Object.hasOwn(headers, header) ? headers[header] : "");
  }
  const names = [...Object.keys(FIELD_GETTERS), `${HEADER_PREFIX}NAME`].map((field) => `{${field}}`);
  throw new UsageError(`${option}: there is no {${name}}; there are ${formatList(names, "and")}`);
}
