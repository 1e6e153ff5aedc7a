import assert from "node:assert/strict";
import { deriveIdentity, generateIdentity, isIdentity, isVia, MAX_HOPS } from "../../../lib/core/bus/identity.ts";

Deno.test("an identity is 32 hexadecimal digits, new ones differ, and a name always has the same identity", async () => {
  const identities = [generateIdentity(), generateIdentity(), await deriveIdentity("a"), await deriveIdentity("b")];
  assert.equal(new Set(identities).size, 4);
  assert(identities.every(isIdentity), identities.join());
  assert.equal(await deriveIdentity("a"), identities[2]);
  for (const other of ["", "a", identities[0].toUpperCase(), `${identities[0]}0`, `${identities[0]}\n`, 5, null]) {
    assert(!isIdentity(other), JSON.stringify(other));
  }
});

Deno.test("a via names some buses, and is refused if it is too long", () => {
  const one = generateIdentity();
  assert(isVia([one]) && isVia(Array(MAX_HOPS).fill(one)));
  for (const other of [[], [one, "x"], Array(MAX_HOPS + 1).fill(one), one, null, {}]) assert(!isVia(other));
});
