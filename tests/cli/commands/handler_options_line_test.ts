/** The options in a handler file, and their quotes. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import {
  checkStartable,
  decodeHead,
  findOptionLines,
  HEAD_BYTES,
  splitOptionLine,
} from "../../../lib/cli/commands/work/handler_options_line.ts";
import { shell } from "../../support/ollie.ts";

Deno.test("quotes in a handler's options mean what they mean in a shell", async () => {
  const line = String.raw`--event='order.>' -e"a b" order.'>' 'it'"'"'s' '' '$1 \*' "'" a""b`;
  const { stdout } = await shell(`printf '%s\\n' ${line}`);
  assert.deepEqual(splitOptionLine(line), stdout.split("\n").slice(0, -1));
});

Deno.test("outside of quotes, the wildcards in a handler's options stand for themselves", () => {
  assert.deepEqual(splitOptionLine(String.raw` image.> $SYS.* `), ["image.>", "$SYS.*"]);
});

Deno.test("quotes that are open or typographic, or that need a shell, are reported", () => {
  for (const word of ["'a", 'a"', '"$A"', '"`a`"', '"a\\"b"', "\\'a\\'", "$'a'", "‘a’", "--event=“a”", "order.\\>"]) {
    assert.throws(() => splitOptionLine(`-e ${word}`), { message: / has a backslash, or quotes that / }, word);
  }
});

Deno.test("only the lines with options of a handler must be UTF-8", () => {
  assert.deepEqual(findOptionLines(decodeHead(Buffer.from("# Tür\r\n# ollie: -e door\r\n", "latin1"))), [" -e door"]);
  assert.throws(() => findOptionLines(decodeHead(Buffer.from("# ollie: -e tür\n", "latin1"))), /not text in UTF-8/);
});

Deno.test("options that the end of a handler's head cuts off are reported", () => {
  assert.throws(
    () => findOptionLines(decodeHead(Buffer.from("\n# ollie: -e ord".padStart(HEAD_BYTES, "#")))),
    /do not end within/,
  );
});

Deno.test("a handler that Windows has saved is reported with the cause", () => {
  const script = "#!/bin/sh\n# ollie: -g g\n";
  checkStartable(decodeHead(Buffer.from(script)));
  const marked = `\ufeff${script}`;
  for (
    const bytes of [Buffer.from(script.replaceAll("\n", "\r\n")), Buffer.from(marked), Buffer.from(marked, "utf16le")]
  ) {
    assert.throws(() => checkStartable(decodeHead(bytes)), /CRLF line ends or a byte order mark/);
  }
});
