/** Finds the examples in a page of the documentation. */
import { ROOT } from "../../../tools/release/program.ts";
import assert from "node:assert/strict";

/** Returns the blocks of code in a language, with any mark, that follow a text of a document, up to the next `##`. */
export function readExamples(document: string, after: string, language: string): string[] {
  const text = Deno.readTextFileSync(new URL(document, ROOT));
  const [, section = assert.fail(`${document} has no ${after}`)] = text.split(after);
  const [own] = section.split("\n## ");
  return Array.from(own.matchAll(/^```(\w+) ?\w*\n(.*?)^```/gms))
    .filter(([, name]) => name === language)
    .map(([, , code]) => code);
}
