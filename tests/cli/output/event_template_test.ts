import assert from "node:assert/strict";
import { UsageError } from "../../../lib/cli/errors.ts";
import { parseTemplate } from "../../../lib/cli/output/event_template.ts";
import { RawEvent } from "../../../lib/backends/mod.ts";

const event = new RawEvent({
  id: "7",
  time: "2026-05-08T12:34:56.123456789Z",
  topic: "color",
  payload: new TextEncoder().encode("red\n"),
  headers: { "content-type": "text/plain" },
});

function formatted(template: string, shown = (bytes: Uint8Array) => bytes): string {
  const pieces = parseTemplate(template, "--format").format(event, shown);
  return pieces.map((piece) => new TextDecoder().decode(piece)).join("");
}

Deno.test("a template contains the fields of an event, and the payload without its last newline", () => {
  assert.equal(formatted("{id} {time} {topic}={payload}"), "7 2026-05-08T12:34:56.123456789Z color=red");
  assert.equal(formatted("{headers.content-type}/{headers.Content-Type}"), "text/plain/text/plain");
});

Deno.test("a missing header is empty, even if it has the name of a member of all objects", () => {
  assert.equal(formatted("<{headers.etag}{headers.constructor}>"), "<>");
});

Deno.test("a template replaces escapes by characters, and a closing brace stands for itself", () => {
  assert.equal(formatted("{topic}\\n\\t\\0\\\\\\{id}}"), "color\n\t\0\\{id}}");
});

Deno.test("a template escapes only the event's own text for a terminal", () => {
  const shown = (bytes: Uint8Array) => new TextEncoder().encode(new TextDecoder().decode(bytes).toUpperCase());
  assert.equal(formatted("is {payload}", shown), "is RED");
});

Deno.test("a template that ends in a newline or NUL needs no other terminator", () => {
  const hasEnd = (text: string) => parseTemplate(text, "--format").hasTerminator;
  assert.deepEqual(["{id}\\n", "{id}\\0", "{id}\n", "{id}\\n ", "\\n{id}", "{id}"].map(hasEnd), [
    true,
    true,
    true,
    false,
    false,
    false,
  ]);
});

Deno.test("a wrong template is refused, and the error lists the valid fields", () => {
  const mistakes = {
    "{paylod}": "--format: there is no {paylod}; there are {id}, {time}, {topic}, {payload} and {headers.NAME}",
    "{}": "--format: there is no {}; there are {id}, {time}, {topic}, {payload} and {headers.NAME}",
    "{headers.}": "--format: there is no {headers.}; there are {id}, {time}, {topic}, {payload} and {headers.NAME}",
    "{constructor}":
      "--format: there is no {constructor}; there are {id}, {time}, {topic}, {payload} and {headers.NAME}",
    "{topic": '--format: a "{" has no closing "}"; write \\{ for a brace',
    "{a{topic}": '--format: a "{" has no closing "}"; write \\{ for a brace',
    "{topic}\\x": "--format: \\x is not an escape sequence; the valid ones are \\0, \\n, \\t, \\\\ and \\{",
    "{topic}\\": "--format: \\ is not an escape sequence; the valid ones are \\0, \\n, \\t, \\\\ and \\{",
  };
  for (const [text, message] of Object.entries(mistakes)) {
    assert.throws(() => parseTemplate(text, "--format"), (error) => {
      assert(error instanceof UsageError);
      assert.equal(error.message, message);
      return true;
    });
  }
});
