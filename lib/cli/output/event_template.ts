/**
 * A template for printed events, such as `{time} {topic} {payload}`.
 *
 * @module
 */
import type { BusEvent } from "../../event/event.ts";
import { escapeTerminators } from "../../event/text.ts";
import { wordOfTopic } from "../../event/topic.ts";
import { UsageError } from "../errors.ts";
import { listed } from "../options/args.ts";

const utf8 = new TextEncoder();
const NEWLINE = 10;

/** Members of an event that a template can name. */
const MEMBERS: Readonly<Record<string, (event: BusEvent) => Uint8Array>> = {
  id: ({ id }) => utf8.encode(id),
  time: ({ time }) => utf8.encode(time),
  topic: ({ topic }) => utf8.encode(wordOfTopic(topic)),
  // `echo` adds a newline to its text. The template decides where lines end.
  payload: ({ payload }) => payload.at(-1) === NEWLINE ? payload.subarray(0, -1) : payload,
};

const HEADER = "headers.";

const ESCAPES: Readonly<Record<string, string>> = { n: "\n", t: "\t", "0": "\0", "\\": "\\", "{": "{" };

/** An escape, the name of a member in braces, or plain text. Any other backslash or `{` is an error. */
const PART = /\\(?<escaped>[^])|\{(?<name>[^{}]*)\}|(?<text>[^\\{]+)|(?<wrong>[^])/g;

/** A template that has been parsed. */
export interface EventTemplate {
  /** Whether the template itself ends in a newline or a NUL character, so that none has to follow an event. */
  readonly hasEnd: boolean;
  /**
   * Formats an event.
   *
   * @param event any event
   * @param shown escapes a part of the event for the output
   */
  format(event: BusEvent, shown: (bytes: Uint8Array) => Uint8Array): Uint8Array[];
}

/**
 * Parses a template.
 *
 * `{id}`, `{time}`, `{topic}`, `{payload}` and `{headers.NAME}` stand for the members of an event. A header that an
 * event lacks is empty. The escapes are `\n`, `\t`, `\0`, `\\` and `\{`.
 *
 * @param text the template
 * @param option the option, for the error
 * @param endsInNul whether the caller writes a NUL character after each event
 * @throws {UsageError} If it names another member, or is not complete.
 */
export function parseTemplate(text: string, option: string, endsInNul = false): EventTemplate {
  const parts: (Uint8Array | ((event: BusEvent) => Uint8Array))[] = [];
  let end = "";
  for (const { groups: { escaped, name, text: plain, wrong } = {} } of text.matchAll(PART)) {
    if (name !== undefined) {
      parts.push(memberOf(name, option));
      end = "";
      continue;
    }
    if (wrong === "{") throw new UsageError(`${option}: a { has no }; write \\{ for a brace`);
    const found = plain ?? (escaped === undefined ? undefined : ESCAPES[escaped]);
    if (found === undefined) {
      throw new UsageError(
        `${option}: there is no \\${escaped ?? ""}; there are ${
          listed(Object.keys(ESCAPES).map((key) => `\\${key}`), "and")
        }`,
      );
    }
    parts.push(utf8.encode(found));
    end = found;
  }
  const terminator = endsInNul || end.endsWith("\0") ? "nul" : "line";
  return {
    hasEnd: /[\n\0]$/.test(end),
    format: (event, shown) =>
      parts.map((part) => part instanceof Uint8Array ? part : shown(escapeTerminators(part(event), terminator))),
  };
}

function memberOf(name: string, option: string): (event: BusEvent) => Uint8Array {
  if (Object.hasOwn(MEMBERS, name)) return MEMBERS[name];
  if (name.startsWith(HEADER) && name.length > HEADER.length) {
    const header = name.slice(HEADER.length).toLowerCase();
    return ({ headers = {} }) => utf8.encode(Object.hasOwn(headers, header) ? headers[header] : "");
  }
  const names = [...Object.keys(MEMBERS), `${HEADER}NAME`].map((each) => `{${each}}`);
  throw new UsageError(`${option}: there is no {${name}}; there are ${listed(names, "and")}`);
}
