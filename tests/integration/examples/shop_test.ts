/** The program of examples/shop prints what its README shows, in each runtime and at a hub. */
import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { startHub } from "../../servers/hub/running_hub.ts";
import { createProjectDirectory, parseExamples } from "../../support/page.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { installLibrary, succeed } from "../packages/npm_project.ts";
import { bun, node } from "../runtimes.ts";

const SHOP = "examples/shop";
const [{ code, prints }] = parseExamples(`${SHOP}/README.md`);
const DENO_COMMAND = code.trim().replace("deno", `'${Deno.execPath()}'`);
const COMMANDS = { Node: `'${node}' --no-warnings main.ts`, Bun: `'${bun}' main.ts`, Deno: DENO_COMMAND };
const TOKEN = "s3cret";

function copyShop(within: string): string {
  const home = createProjectDirectory(within);
  cpSync(SHOP, home, { recursive: true });
  return home;
}

Deno.test("the shop runs in its folder with the command of its README", async () => {
  assert.equal(await succeed(SHOP, DENO_COMMAND), prints);
});

Deno.test("Deno runs the shop with the mod.ts of a checkout in place of the package", async () => {
  using directory = temporaryDirectory();
  const home = copyShop(directory.path);
  const main = Deno.readTextFileSync(`${home}/main.ts`);
  Deno.writeTextFileSync(`${home}/main.ts`, main.replace("@ollie/ollie", import.meta.resolve("../../../mod.ts")));
  assert.equal(await succeed(home, `${DENO_COMMAND} 2> errors`), prints);
});

Deno.test("the shop prints the same with the npm package", async (t) => {
  using project = temporaryDirectory();
  await installLibrary(project.path);
  for (const [name, command] of Object.entries(COMMANDS)) {
    await t.step(`in ${name}, on a SQLite bus`, async () => {
      assert.equal(await succeed(copyShop(project.path), command), prints);
    });

    await t.step(`in ${name}, at a hub`, async () => {
      const home = copyShop(project.path);
      Deno.writeTextFileSync(`${home}/tokens`, `${TOKEN} shop all\n`, { mode: 0o600 });
      await using hub = await startHub(`sqlite:${home}/hub.db`, { args: ["--tokens", `${home}/tokens`] });
      assert.equal(await succeed(home, `SHOP_BUS=${hub.url} SHOP_TOKEN=${TOKEN} ${command}`), prints);
    });
  }
});
