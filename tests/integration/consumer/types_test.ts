/** The types of the package in other projects. */
import assert from "node:assert/strict";
import { temporaryDirectory } from "../../support/temporary.ts";
import { PackageServer, programFor } from "./published.ts";

Deno.test("programs pass the strictest type checks, also without the types of Deno", async () => {
  using directory = temporaryDirectory();
  await using server = new PackageServer();
  const check = async (programs: readonly string[], compilerOptions: Record<string, unknown>, ...options: string[]) => {
    Deno.writeTextFileSync(`${directory.path}/deno.json`, JSON.stringify({ compilerOptions }));
    for (const program of programs) {
      Deno.writeTextFileSync(`${directory.path}/${program}`, programFor(program, server.url));
    }
    const { success, stderr } = await new Deno.Command(Deno.execPath(), {
      args: ["check", "--quiet", `--allow-import=${server.host}`, ...options, ...programs],
      cwd: directory.path,
      env: { DENO_DIR: `${directory.path}/cache` },
    }).output();
    assert(success, new TextDecoder().decode(stderr));
  };
  await check(["directory.ts", "servers.ts"], {
    exactOptionalPropertyTypes: true,
    noImplicitOverride: true,
    noPropertyAccessFromIndexSignature: true,
    noUncheckedIndexedAccess: true,
    verbatimModuleSyntax: true,
  });
  // Checks every module that the spoke loads: none uses Deno.
  await check(["page.ts"], { lib: ["dom", "dom.iterable", "esnext"] }, "--all");
});
