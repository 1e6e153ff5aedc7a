/** Fixtures that `iroh_hub_test.ts` shares with the tests of `deno task test:all`. */
import assert from "node:assert/strict";
import { ollie } from "../support/ollie.ts";

export async function succeed(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await ollie(args);
  assert.deepEqual({ code, stderr }, { code: 0, stderr: "" });
  return stdout;
}
