/** The shop of docs/guides/programs.md has valid types, and prints what the page says in each runtime and at a hub. */
import assert from "node:assert/strict";
import { startHub } from "../../servers/hub/running_hub.ts";
import { Running } from "../../support/ollie.ts";
import { createProjectDirectory, parseExamples, writeNamedExamples } from "../../support/page.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { installLibrary } from "../packages/npm_project.ts";
import { bun, node } from "../runtimes.ts";

const GUIDE = "docs/guides/programs.md";
const RUNTIMES = { Node: [node], Bun: [bun], Deno: [Deno.execPath(), "run", "-A"] };
const TOKEN = "s3cret";

/** The files that the page names, with the output of those that are programs. */
const files = parseExamples(GUIDE).flatMap(({ code, prints }) => {
  const [, name] = /^\/\/ (\w+\.ts)\n/.exec(code) ?? [];
  return name === undefined ? [] : [{ name, prints }];
});

/** Runs a command that must succeed, and returns its output. */
async function run(command: readonly string[]): Promise<string> {
  await using program = new Running(command);
  const [lines, errors] = await Promise.all([program.stdout.rest(), program.stderr.rest()]);
  assert.equal((await program.status).code, 0, errors.join("\n"));
  return lines.map((line) => `${line}\n`).join("");
}

/** Runs the programs in the order of the page, in a directory that has them. */
async function runShop(home: string, runtime: readonly string[], variables: readonly string[] = []): Promise<void> {
  writeNamedExamples(GUIDE, home);
  for (const { name, prints } of files.filter(({ prints }) => prints !== undefined)) {
    assert.equal(await run(["env", "-C", home, "NO_COLOR=1", ...variables, ...runtime, name]), prints, name);
  }
}

Deno.test("the shop of the guide to programs has valid types", async () => {
  using directory = temporaryDirectory();
  writeNamedExamples(GUIDE, directory.path);
  assert.notDeepEqual(files, []);
  const paths = files.map(({ name }) => `${directory.path}/${name}`);
  await run([Deno.execPath(), "check", "--config", "deno.json", ...paths]);
});

Deno.test("Deno runs the shop with the mod.ts of a checkout in place of the package", async () => {
  using directory = temporaryDirectory();
  const home = createProjectDirectory(directory.path);
  writeNamedExamples(GUIDE, home);
  const shop = Deno.readTextFileSync(`${home}/shop.ts`);
  Deno.writeTextFileSync(`${home}/shop.ts`, shop.replace("@ollie/ollie", import.meta.resolve("../../../mod.ts")));
  const { prints } = files.find(({ name }) => name === "order.ts") ?? assert.fail("the guide lacks order.ts");
  assert.equal(await run(["env", "-C", home, ...RUNTIMES.Deno, "order.ts"]), prints);
});

Deno.test("the shop of the guide to programs prints what the page says", async (t) => {
  using project = temporaryDirectory();
  await installLibrary(project.path);
  for (const [name, runtime] of Object.entries(RUNTIMES)) {
    await t.step(`in ${name}, on a SQLite bus`, () => runShop(createProjectDirectory(project.path), runtime));

    await t.step(`in ${name}, at a hub`, async () => {
      const home = createProjectDirectory(project.path);
      Deno.writeTextFileSync(`${home}/tokens`, `${TOKEN} shop all\n`, { mode: 0o600 });
      await using hub = await startHub(`sqlite:${home}/hub.db`, { args: ["--tokens", `${home}/tokens`] });
      await runShop(home, runtime, [`SHOP_BUS=${hub.url}`, `SHOP_TOKEN=${TOKEN}`]);
    });
  }
});
