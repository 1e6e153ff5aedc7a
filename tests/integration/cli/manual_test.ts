/** The manual page in the programs that show it. */
import assert from "node:assert/strict";
import { formatManualPage } from "../../../lib/cli/commands/manual/mod.ts";
import type { DescribedCommand } from "../../../lib/cli/options/command.ts";
import { ollie } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** The programs that report mistakes in a page, or show it with long lines. */
const READERS: readonly (readonly [program: string, ...args: string[]])[] = [
  ["man", "--warnings", "-l"],
  ["groff", "-ww", "-Tutf8", "-man", "-P-cbou", "-rLL=1000n"],
  ["mandoc", "-Tlint"],
  ["mandoc", "-Tutf8", "-Owidth=1000"],
];

/** Texts with characters that are special in roff. */
const HOSTILE = [
  `.SH a line that begins with a dot`,
  `'br 'tis "quoted" 'twice' \`so\``,
  `a \\ back\\fBslash\\n \\" %s ~ ^ -- --no-such-option -x- ...`,
  `café ☕ 😀 ${"word ".repeat(30)}.end 'end`,
];
const hostile: DescribedCommand = {
  name: "try",
  summary: HOSTILE[0],
  operands: [{ value: "WHAT", words: Object.fromEntries(HOSTILE.map((text) => [text, text])) }],
  description: HOSTILE.join("\n\n"),
  options: Object.fromEntries(HOSTILE.map((help, i) => [`option-${i}`, { value: "[A:]B", help }])),
  examples: HOSTILE.map((text) => [text, text]),
};

/** Runs a program on a page. Returns what it shows and the mistakes that it reports. */
async function read(reader: typeof READERS[number], page: string): Promise<{ shown: string; complaints: string }> {
  using directory = temporaryDirectory();
  const file = `${directory.path}/ollie.1`;
  Deno.writeTextFileSync(file, page);
  const [program, ...args] = reader;
  const { stdout, stderr } = await new Deno.Command(program, {
    args: [...args, file],
    env: { MANWIDTH: "1000", LC_ALL: "C.UTF-8", MAN_KEEP_FORMATTING: "", PAGER: "cat" },
  }).output();
  const text = new TextDecoder();
  const isLint = args.includes("-Tlint");
  // The program prints bold or underlined characters twice.
  // deno-lint-ignore no-control-regex
  const shown = text.decode(stdout).replace(/.\x08|\x1b\[[\d;]*m/gu, "");
  return { shown: isLint ? "" : shown, complaints: (isLint ? shown : "") + text.decode(stderr) };
}

/** Removes the line breaks and indents that the program adds. */
function words(text: string): string {
  return text.replace(/\s+/g, " ");
}

for (const reader of READERS) {
  const name = `${reader[0]} ${reader[1]}`;
  Deno.test(`${name} finds no mistake in the manual page`, async () => {
    const { code, stdout, stderr } = await ollie(["manual"]);
    assert.deepEqual([code, stderr], [0, ""]);
    const { shown, complaints } = await read(reader, stdout);
    assert.equal(complaints, "");
    if (shown !== "") assert(shown.includes("ollie 9p [OPTIONS] ACTION [PATH]"), shown);
  });

  Deno.test(`${name} shows special characters in descriptions as text`, async () => {
    const { shown, complaints } = await read(reader, formatManualPage([hostile], "1.2.3"));
    assert.equal(complaints, "");
    if (shown === "") return;
    for (const text of HOSTILE) {
      const count = words(shown).split(words(text).trim()).length - 1;
      assert(count >= 4, `${text} in ${shown}`);
    }
  });
}
