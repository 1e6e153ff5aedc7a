/** A user without Deno installs the module from a git URL, as docs/install.md says, and runs examples/shop. */
import assert from "node:assert/strict";
import { cpSync, existsSync } from "node:fs";
import { fileURLToPath, pathToFileURL } from "node:url";
import { LIBRARY } from "../../../tools/release/npm_module.ts";
import { ROOT } from "../../../tools/release/program.ts";
import { createProjectDirectory, parseExamples } from "../../support/page.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { RUNTIMES } from "../runtimes.ts";
import { succeed } from "./npm_project.ts";

const GUIDE = "docs/install.md";
const SHOP = "examples/shop";

/** The types alone take 25 s of CPU time, so a busy machine may need more than the usual deadline. */
const INSTALL_DEADLINE_MS = 600_000;

function findExample(text: string) {
  return parseExamples(GUIDE).find(({ code }) => code.includes(text)) ?? assert.fail(`${GUIDE} lacks ${text}`);
}

/** Creates a repository with the files of this checkout, also those that are not yet committed. */
async function createRepository(path: string): Promise<void> {
  const listed = await succeed(fileURLToPath(ROOT), "git ls-files -z --cached --others --exclude-standard");
  for (const name of listed.split("\0").filter((name) => name !== "" && existsSync(new URL(name, ROOT)))) {
    cpSync(new URL(name, ROOT), `${path}/${name}`);
  }
  await succeed(path, "git init; git add .; git -c user.name=Ann -c user.email=ann@example.com commit -qm Start");
}

Deno.test("npm installs the module from a git URL on a machine without Deno", async (t) => {
  using directory = temporaryDirectory();
  const [checkout, project, bin] = ["checkout", "shop", "bin"].map((name) => `${directory.path}/${name}`);
  await createRepository(checkout);
  for (const path of [project, bin]) Deno.mkdirSync(path);
  Deno.writeTextFileSync(`${bin}/deno`, "#!/bin/sh\necho deno: not found >&2\nexit 127\n", { mode: 0o755 });
  const commands = findExample("git+file:").code.replace("file:///path/to/ollie", pathToFileURL(checkout).href);
  await succeed(
    project,
    `PATH='${bin}':$PATH\nnpm init --yes\nnpm pkg set type=module\n${commands}`,
    INSTALL_DEADLINE_MS,
  );
  Deno.removeSync(checkout, { recursive: true });

  for (const [name, runtime] of Object.entries(RUNTIMES)) {
    await t.step(`${name} publishes and reads events`, async () => {
      const home = createProjectDirectory(project);
      cpSync(SHOP, home, { recursive: true });
      const [{ prints }] = parseExamples(`${SHOP}/README.md`);
      assert.equal(await succeed(home, `'${runtime}' main.ts 2> errors`), prints);
    });
  }

  await t.step("each export has its module and its types", () => {
    const installed = `${project}/node_modules/${LIBRARY.name}`;
    const { exports } = JSON.parse(Deno.readTextFileSync(`${installed}/package.json`));
    const paths = Object.values<string | Record<string, string>>(exports)
      .flatMap((target) => typeof target === "string" ? target : Object.values(target));
    assert(paths.includes("./dist/module/mod.d.ts"));
    assert.deepEqual(paths.filter((path) => !existsSync(`${installed}/${path}`)), []);
  });
});
