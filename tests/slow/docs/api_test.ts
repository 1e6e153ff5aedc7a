/** The committed listing of the API is the API. */
import assert from "node:assert/strict";
import { formatApiListing } from "../../../tools/docs/api.ts";

Deno.test("docs/api.txt lists the stable names and types; if the change is intended, run deno task api", async () => {
  assert.equal(await formatApiListing(), Deno.readTextFileSync(new URL("../../../docs/api.txt", import.meta.url)));
});
