/** No content of a file makes its parser throw anything but its own error. */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import { readOrCreateIdentity } from "../../../lib/backends/directory/identity.ts";
import { readSidecars } from "../../../lib/backends/directory/sidecars.ts";
import { HANDLER_OPTIONS, parseHandler } from "../../../lib/cli/commands/work/handler.ts";
import { decodeHead, findOptionLines, splitOptionLine } from "../../../lib/cli/commands/work/handler_options_line.ts";
import { CommandError, UsageError } from "../../../lib/cli/errors.ts";
import { parseArgs } from "../../../lib/cli/options/args.ts";
import { readOptionFile } from "../../../lib/cli/options/file.ts";
import { CursorFile } from "../../../lib/core/bus/position/cursor_file.ts";
import { FilterError } from "../../../lib/core/filter/filter.ts";
import { BusError } from "../../../lib/platform/errors/bus_error.ts";
import { findCaProblem } from "../../../lib/platform/network/certificates.ts";
import { parseKeySet, parseSecret } from "../../../lib/servers/auth/jwt_keys.ts";
import { Tokens, TokensError } from "../../../lib/servers/auth/tokens.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const PIECES = [..."'\"\\$%*>.:=,#{}[] \r\n\0\ufeff", "..", "a", "0", "-1", "1e999", "1h", "2099-02-30", "whsec_"];

/** Texts that are made of the characters at which parsers branch, or of any others. */
const text = fc.oneof(
  fc.string({ unit: fc.constantFrom(...PIECES), maxLength: 5 }),
  fc.string({ unit: "binary" }),
);

/** Makes lines that begin well, so that a parser gets as far as their values. */
function generateLines(start: string, keys: readonly string[]): fc.Arbitrary<string> {
  const word = fc.tuple(fc.constantFrom(...keys), text).map((parts) => parts.join(""));
  return fc.array(word, { maxLength: 3 }).map((words) => [start, ...words].join(" "));
}

async function checkErrors<Input>(
  inputs: fc.Arbitrary<Input>,
  parse: (input: Input) => unknown,
  ownErrors: readonly (new (...args: never[]) => Error)[],
  numRuns = 1000,
): Promise<void> {
  const property = fc.asyncProperty(inputs, async (input) => {
    try {
      await parse(input);
    } catch (error) {
      if (!ownErrors.some((ownError) => error instanceof ownError)) throw error;
    }
  });
  await fc.assert(property, { seed: 1, numRuns });
}

Deno.test("a token file causes only a TokensError", async () => {
  const keys = ["pub=", "sub=", "schedule=", "priority=", "work=", "expires=", "secret=", "all", ""];
  await checkErrors(fc.oneof(text, generateLines("t0ken ann pub=a", keys)), Tokens.parse, [TokensError]);
});

Deno.test("the keys of JSON Web Tokens cause only a TokensError", async () => {
  const value = fc.oneof(fc.jsonValue({ maxDepth: 1 }), fc.constantFrom("HS256", "ES256", "P-256", { toString: 1 }));
  const fields = fc.dictionary(fc.constantFrom("alg", "k", "kid", "crv", "x", "y", "n", "e", "use", "key_ops"), value);
  const key = fc.tuple(fc.constantFrom("oct", "RSA", "EC", "OKP"), fields).map(([kty, rest]) => ({ kty, ...rest }));
  const set = fc.array(fc.oneof(key, key, value), { maxLength: 2 }).map((keys) => JSON.stringify({ keys }));
  await checkErrors(fc.oneof(text, fc.json(), set, set), (input) => parseKeySet(input), [TokensError]);
  await checkErrors(text, parseSecret, [TokensError]);
});

Deno.test("a handler's options cause only a UsageError or a FilterError", async () => {
  const keys = Object.keys(HANDLER_OPTIONS).map((name) => `--${name}=`);
  await checkErrors(generateLines("# ollie: -g g", keys), (line) => {
    const words = findOptionLines(decodeHead(new TextEncoder().encode(line))).flatMap(splitOptionLine);
    parseHandler(parseArgs(HANDLER_OPTIONS, words).values, ["handler"]);
  }, [UsageError, FilterError]);
});

Deno.test("a damaged certificate of a CA is a problem, not an exception", () => {
  fc.assert(
    fc.property(text, (body) => assert(findCaProblem(`-----BEGIN CERTIFICATE-----\n${body}`))),
    { seed: 1, numRuns: 20 },
  );
});

Deno.test("any bytes in a file of an option, a cursor, an identity or a sidecar cause only Ollie's error", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const name = "2026-05-08T12:34:56,123456789Z_color";
  const headedName = name.replace("Z", "+0000");
  for (const part of ["via", "headers"]) Deno.mkdirSync(`${path}/${part}`);
  const texts = fc.oneof(text, fc.json(), text.map((rest) => `ollie cursor 2\n${rest}`));
  const contents = fc.oneof(fc.uint8Array(), texts.map((content) => new TextEncoder().encode(content)));
  for (
    const [file, read, ownError] of [
      ["option", () => readOptionFile("--tokens", `${path}/option`), CommandError],
      ["cursor", async () => (await CursorFile.open(`${path}/cursor`))[Symbol.dispose](), BusError],
      ["id", () => readOrCreateIdentity(path), BusError],
      [`headers/${headedName}`, () => readSidecars(path, headedName), BusError],
      [`via/${name}`, () => readSidecars(path, name), BusError],
    ] as const
  ) {
    const writeAndRead = (bytes: Uint8Array) => {
      Deno.writeFileSync(`${path}/${file}`, bytes);
      return read();
    };
    await checkErrors(contents, writeAndRead, [ownError], 100);
  }
});
