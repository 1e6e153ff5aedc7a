/** Ignoring an expected error must not hide any other. */
import assert from "node:assert/strict";
import { ignoreIf, tryOrUndefined } from "../../../lib/platform/runtime/errors.ts";

const isRangeError = (error: unknown) => error instanceof RangeError;

Deno.test("tryOrUndefined ignores each error by default", () => {
  assert.equal(tryOrUndefined(() => JSON.parse("{")), undefined);
});

Deno.test("tryOrUndefined throws only an error that is not expected", () => {
  assert.equal(tryOrUndefined(() => "a".repeat(2), isRangeError), "aa");
  assert.equal(tryOrUndefined(() => "a".repeat(-1), isRangeError), undefined);
  assert.throws(() => tryOrUndefined(() => JSON.parse("{"), isRangeError), SyntaxError);
});

Deno.test("ignoreIf rejects only with an error that is not expected", async () => {
  assert.equal(await Promise.reject(new RangeError()).catch(ignoreIf(isRangeError)), undefined);
  await assert.rejects(Promise.reject(new SyntaxError()).catch(ignoreIf(isRangeError)), SyntaxError);
});
