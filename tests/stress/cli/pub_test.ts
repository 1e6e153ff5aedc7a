/** `ollie pub` with its largest payloads. */
import assert from "node:assert/strict";
import { ollie } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("payloads of 0 bytes and of 64 MiB arrive to the byte", async () => {
  using directory = temporaryDirectory();
  const bus = directory.path;
  const large = new Uint8Array(64 * 1024 * 1024);
  for (let at = 0; at < large.length; at += 65536) crypto.getRandomValues(large.subarray(at, at + 65536));
  const { code, stderr } = await ollie(["pub", "--max-payload", "64M", bus, "large"], { stdin: large });
  assert.deepEqual([code, stderr], [0, ""]);
  assert.equal((await ollie(["pub", bus, "none"], { stdin: "" })).code, 0);
  const got = await ollie(["sub", "-e", "large", bus]);
  assert(got.bytes.length === large.length && got.bytes.every((byte, i) => byte === large[i]));
  assert.deepEqual((await ollie(["sub", "-e", "none", "-0", bus])).bytes, Uint8Array.of(0));
});
