/** The files that options name: their encodings, and their size. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { MAX_TEXT_FILE_BYTES } from "../../../lib/platform/files/text_file.ts";
import { ollie, OLLIE_IN_SHELL, shell, startListening } from "../../support/ollie.ts";
import { callOllie } from "../../support/shared_process.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** The command lines that read FILE before they connect or listen. */
const READERS = [
  "token list FILE",
  "token add tokens ann --pub a --secret-file FILE",
  "hub -l 0 --tokens FILE mem:",
  "hub -l 0 --jwt-audience a --jwks FILE mem:",
  "hub -l 0 --jwt-audience a --jwt-secret-file FILE mem:",
  "hub -l 0 --cert FILE --key FILE mem:",
  "pub -d x --ca FILE wss://127.0.0.1:1 a",
  "pub -d x --nats-creds FILE nats://127.0.0.1:1/app a",
];

/** The command lines that change FILE. */
const WRITERS = ["token add FILE ann --all", "token revoke FILE ann"];

async function assertRefused(lines: readonly string[], file: string, cwd: string, reason: RegExp): Promise<void> {
  for (const line of lines) {
    const { code, stderr } = await callOllie(line.replaceAll("FILE", file).split(" "), { cwd });
    assert.match(stderr, reason, line);
    assert.equal(code, 1, line);
  }
}

for (
  const [encoding, bytes] of Object.entries({
    "UTF-16": Buffer.from("\ufeff# secret\r\n", "utf16le"),
    "UTF-16 without a byte order mark": Buffer.from("# secret\r\n", "utf16le"),
  })
) {
  Deno.test(`a file in ${encoding} is refused, and stays as it is`, async () => {
    using directory = temporaryDirectory();
    Deno.writeFileSync(`${directory.path}/file`, bytes, { mode: 0o600 });
    await assertRefused([...WRITERS, ...READERS], "file", directory.path, /file: it is not text in UTF-8; save it/);
    assert(bytes.equals(Deno.readFileSync(`${directory.path}/file`)));
  });
}

Deno.test("a file in Latin-1 is refused, except for the comments of a token file", async () => {
  using directory = temporaryDirectory();
  const file = `${directory.path}/file`;
  const write = (text: string) => Deno.writeFileSync(file, Buffer.from(text, "latin1"), { mode: 0o600 });
  write("päss ann all\n");
  await assertRefused(READERS, "file", directory.path, /it is not text in UTF-8; save /);
  write("# für Ann\nsecret ann all\n");
  const { running, address } = await startListening("hub", ["-l", "0", "--tokens", file, "mem:"]);
  await using _hub = running;
  const response = await fetch(`${address}/pub/a`, { method: "POST", headers: { authorization: "Bearer secret" } });
  assert.equal(response.status, 200, await response.text());
  assert.equal((await callOllie(["token", "revoke", file, "ann"])).code, 0);
});

Deno.test("a file past the limit is refused, also if it has no end", async () => {
  using directory = temporaryDirectory();
  Deno.writeTextFileSync(`${directory.path}/large`, "", { mode: 0o600 });
  Deno.truncateSync(`${directory.path}/large`, MAX_TEXT_FILE_BYTES + 1);
  await assertRefused(WRITERS, "large", directory.path, /large: it is larger than 32\.0 MiB/);
  await assertRefused(READERS, "/dev/zero", directory.path, /zero: it is larger than 32\.0 MiB/);
});

Deno.test("ollie token add does not let a file grow past the limit", async () => {
  using directory = temporaryDirectory();
  Deno.writeTextFileSync(`${directory.path}/full`, "#".repeat(MAX_TEXT_FILE_BYTES - 10), { mode: 0o600 });
  await assertRefused(["token add FILE ann --all"], "full", directory.path, /the file would be too large for a hub/);
});

Deno.test("a secret file in quotes is refused", async () => {
  using directory = temporaryDirectory();
  Deno.writeTextFileSync(`${directory.path}/file`, '"0123456789abcdef0123456789abcdef" \r\n');
  const lines = READERS.filter((line) => line.includes("secret-file"));
  await assertRefused(lines, "file", directory.path, /is in quotes; write it without them/);
});

Deno.test("a webhook's secret file with a second line is refused", async () => {
  using directory = temporaryDirectory();
  Deno.writeTextFileSync(`${directory.path}/file`, "# GitHub\ns3cret\n");
  await assertRefused(["token add tokens ann --pub a --secret-file FILE"], "file", directory.path, /has several lines/);
});

Deno.test("a hub reports an empty certificate", async () => {
  using directory = temporaryDirectory();
  Deno.writeTextFileSync(`${directory.path}/empty`, "");
  const { stderr } = await ollie(["hub", "-l", "0", "--cert", "empty", "--key", "empty", "mem:"], {
    cwd: directory.path,
  });
  assert.match(stderr, /the certificate or the key is empty/);
});

Deno.test("a secret may come from a pipe, with a byte order mark and CRLF", async () => {
  using directory = temporaryDirectory();
  const { code, stderr } = await shell(
    `${OLLIE_IN_SHELL} token add tokens ann --pub a --secret-file <(printf '\\357\\273\\277päss\\r\\n')`,
    { cwd: directory.path },
  );
  assert.equal(code, 0, stderr);
  assert.match(Deno.readTextFileSync(`${directory.path}/tokens`), / secret=p%C3%A4ss\n$/);
});
