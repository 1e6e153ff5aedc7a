/** A reload of the token file parses only its new lines, and keeps nothing of the others. */
import assert from "node:assert/strict";
import { TokenLoader } from "../../../lib/cli/server/token_loader.ts";
import { measuredBy } from "../../support/garbage.ts";

Deno.test("a reload parses only the lines that have changed", async () => {
  const loader = new TokenLoader("test");
  const jwtClaims = { audience: "", claim: "" };
  const others = { tls: undefined, jwks: undefined, jwtSecret: undefined, jwtClaims };
  const load = async (text: string) => {
    const verifier = await loader.load({ ...others, tokens: { file: "tokens", text } });
    return await Promise.all(["1", "2", "3", "4"].map((token) => verifier?.authenticate(token)));
  };
  const [earlier] = await load("1 ann sub=a\n2 bob sub=a\n3 cy sub=a\n");
  const [unchanged, changed, removed, added] = await load("4 di sub=a\n1 ann sub=a\n2 bob sub=b\n");
  assert(unchanged !== undefined && unchanged === earlier);
  assert.deepEqual([changed?.maySubscribe("a"), removed, added?.name], [false, undefined, "di"]);
});

Deno.test("an unchanged line does not keep an earlier token file in memory", async () => {
  const held = await measuredBy(`
    import { TokenLoader } from ${JSON.stringify(import.meta.resolve("../../../lib/cli/server/token_loader.ts"))};
    const loader = new TokenLoader("test");
    const load = (text) => loader.load({ tokens: { file: "tokens", text } });
    const line = "1 a-user-with-a-long-name sub=a.long.enough.topic\\n";
    await load(line + "#" + "x".repeat(50e6));
    await load(line);
    console.log(String(await heldBytes()));
  `);
  assert(held < 50e6, `${held} bytes`);
});

Deno.test("unknown tokens share a read of the file, which admits whole lines and revokes nothing", async () => {
  let reads = 0;
  const readTokensIfChanged = () => Promise.resolve(reads++ === 0 ? "2 bob sub=a\n3 cy sub=a" : undefined);
  const others = { tls: undefined, jwks: undefined, jwtSecret: undefined, jwtClaims: { audience: "", claim: "" } };
  const verifier = await new TokenLoader("test", { readTokensIfChanged })
    .load({ ...others, tokens: { file: "tokens", text: "1 ann sub=a\n" } });
  const findNames = (...tokens: string[]) =>
    Promise.all(tokens.map(async (token) => (await verifier?.authenticate(token))?.name));
  assert.deepEqual([await findNames("1"), reads], [["ann"], 0]);
  assert.deepEqual([await findNames("2", "3", "4"), reads], [["bob", undefined, undefined], 1]);
  assert.deepEqual([await findNames("1", "2"), reads], [["ann", "bob"], 2]);
});
