/** The committed listing of the API is the API, and its types suit strict projects. */
import assert from "node:assert/strict";
import { Node, SyntaxKind } from "ts-morph";
import project from "../../../deno.json" with { type: "json" };
import { formatApiListing } from "../../../tools/docs/api.ts";
import { findReachedNodes, loadDeclarations } from "../../../tools/release/npm_types.ts";

Deno.test("docs/api.txt lists the stable names and types; if the change is intended, run deno task api", async () => {
  assert.equal(await formatApiListing(), Deno.readTextFileSync(new URL("../../../docs/api.txt", import.meta.url)));
});

// Results need it as options do: Ollie is compiled without that setting, so any optional property may hold `undefined`.
Deno.test("each optional property of a public type has | undefined, for exactOptionalPropertyTypes", async () => {
  const reached = findReachedNodes(await loadDeclarations(Object.values(project.exports)));
  const lacking = [...reached].filter(Node.isStatement)
    .flatMap((statement) => statement.getDescendantsOfKind(SyntaxKind.PropertySignature))
    // `unknown` includes `undefined`.
    .filter((property) => property.hasQuestionToken() && !property.getTypeNode()?.isKind(SyntaxKind.UnknownKeyword))
    .filter((property) => !property.getTypeNode()?.asKind(SyntaxKind.UnionType)?.getText().endsWith("| undefined"))
    .map((property) => `${property.getParentIfKind(SyntaxKind.InterfaceDeclaration)?.getName()}.${property.getName()}`);
  // These options refuse `undefined`, since leaving them out allows more.
  assert.deepEqual(lacking.sort(), [
    "AccessOptions.expires",
    "AccessOptions.name",
    "AccessOptions.secrets",
    "HubHandlerOptions.tokens",
    "ServeHubOptions.tls",
    "ServeOptions.tls",
    "ServeOptions.tokens",
  ]);
});
