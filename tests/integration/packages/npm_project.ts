/**
 * Creates a new user's projects with npm, from Vite's template or from examples/. Running this module fills npm's
 * cache for them.
 */
import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { dirname } from "node:path";
import { fileURLToPath } from "node:url";
import { LIBRARY, packModules } from "../../../tools/release/npm_module.ts";
import { within } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { node } from "../runtimes.ts";

const EXAMPLES = fileURLToPath(new URL("../../../examples", import.meta.url));

/** Exact versions, so that a test fails only after a change of Ollie. */
const CREATE_VITE = "create-vite@9.4.2";
const VITE = "vite@8.4.6";
export const TYPESCRIPT = "typescript@7.1.2";

/** The tools with which users test and bundle their programs. */
export const USER_TOOLS = ["vitest@5.1.2", "jest@30.5.2", "esbuild@0.28.2"];

/** The library with which examples/node-service checks JWTs. */
export const JOSE = "jose@6.3.3";

/** The tools of the recipes in examples/node-service. Next.js is large, so it has an install of its own. */
export const RECIPE_PACKAGES = ["@types/node@26.6.13", "fastify@5.12.10", JOSE, "pm2@7.1.5", "vitest@5.1.2"];
export const NEXT_PACKAGES = [TYPESCRIPT, "@types/react@19.3.5", "next@16.5.3", "react@19.3.1", "react-dom@19.3.1"];

/** The tools of a project on NestJS, and of the recipe for Jest. */
export const COMMONJS_PACKAGES = [
  "typescript@5.9.3",
  "@types/node@26.6.13",
  "jest@30.5.2",
  "ts-jest@29.4.16",
  "@swc/core@1.16.32",
  "@swc/jest@0.2.39",
];

/** The libraries with which docs/migrating.md compares Ollie. */
export const MIGRATION_PACKAGES = ["bullmq@6.9.14", "ioredis@6.2.0", "socket.io@4.8.4", "socket.io-client@4.8.4"];

/** The tools that check the types of an example. */
export const TYPE_PACKAGES = [TYPESCRIPT, "@types/node@26.6.13"];

/** A `PATH` that begins with a supported Node. */
export const PATH_WITH_NODE = `${dirname(node)}:${Deno.env.get("PATH")}`;

/** Runs a command line with a supported Node. */
export async function run(
  cwd: string,
  script: string,
  deadlineMs?: number,
): Promise<{ success: boolean; output: string }> {
  const env = {
    NO_COLOR: "1",
    PATH: PATH_WITH_NODE,
    npm_config_audit: "false",
    npm_config_prefer_offline: "true",
    npm_config_yes: "true",
  };
  const command = new Deno.Command("sh", { args: ["-ec", `exec 2>&1; ${script}`], cwd, env, stdin: "null" });
  const { success, stdout } = await within(command.output(), `the end of ${script}`, deadlineMs);
  return { success, output: new TextDecoder().decode(stdout) };
}

/** Runs a command line, checks that it succeeds, and returns its output. */
export async function succeed(cwd: string, script: string, deadlineMs?: number): Promise<string> {
  const { success, output } = await run(cwd, script, deadlineMs);
  assert(success, `${script}: ${output}`);
  return output;
}

/**
 * Creates a project from a template of Vite, and installs its packages.
 *
 * @param parent the directory to create it in
 * @param template name of the template
 * @param client the archive of `@ollie/client`, to install with them
 * @returns the directory of the project
 */
export async function createViteProject(
  parent: string,
  template: "vanilla-ts",
  client?: Uint8Array,
): Promise<string> {
  const project = `${parent}/${template}`;
  await succeed(parent, `npx ${CREATE_VITE} ${template} --template ${template} --no-interactive`);
  const packages = [VITE, TYPESCRIPT];
  if (client !== undefined) {
    Deno.writeFileSync(`${parent}/client.tgz`, client);
    packages.push("../client.tgz");
  }
  await succeed(project, `npm install ${packages.join(" ")}`);
  return project;
}

/**
 * Builds the modules of `@ollie/ollie`, and installs them in a new project, without the executable.
 *
 * @param project an empty directory
 * @param options `packages` are further packages to install. `types` takes half a minute more
 */
export async function installLibrary(
  project: string,
  { packages = [], types = false }: { readonly packages?: readonly string[]; readonly types?: boolean } = {},
): Promise<void> {
  Deno.writeFileSync(`${project}/ollie.tgz`, await packModules(LIBRARY, { types }));
  Deno.writeTextFileSync(`${project}/package.json`, '{ "type": "module" }');
  await succeed(project, `npm install ./ollie.tgz ${packages.join(" ")}`);
}

/** Returns the text of a file, by its path in examples/. */
export function readExampleFile(path: string): string {
  return Deno.readTextFileSync(`${EXAMPLES}/${path}`);
}

/**
 * Copies the files of a folder of examples/, without those that a run in the checkout has left there.
 *
 * @param numbers replacements for numbers in the files, such as ports
 */
export function copyExample(name: string, home: string, numbers: Readonly<Record<string, number>> = {}): void {
  const cwd = `${EXAMPLES}/${name}`;
  for (const path of globSync(["**/*.*", ".npmrc"], { cwd, exclude: ["node_modules", "package-lock.json"] })) {
    const text = readExampleFile(`${name}/${path}`).replace(/\b\d[\d_]*/g, (number) => `${numbers[number] ?? number}`);
    Deno.mkdirSync(dirname(`${home}/${path}`), { recursive: true });
    Deno.writeTextFileSync(`${home}/${path}`, text);
  }
}

/**
 * Copies a folder of examples/, and runs `npm install` in it. The built package stands in for the checkout.
 *
 * @param root an empty directory
 * @param options as for {@linkcode installLibrary}
 * @returns the directory of the copy
 */
export async function installExample(
  name: string,
  root: string,
  { packages = [], types = false }: Parameters<typeof installLibrary>[1] = {},
): Promise<string> {
  Deno.writeFileSync(`${root}/ollie.tgz`, await packModules(LIBRARY, { types }));
  await succeed(root, "tar -xzf ollie.tgz --strip-components=1; rm ollie.tgz");
  const home = `${root}/examples/${name}`;
  copyExample(name, home);
  await succeed(home, `npm install ${packages.join(" ")}`);
  return home;
}

/** Returns the packages that the examples install from the registry. */
function listExamplePackages(): string[][] {
  return globSync("*/package.json", { cwd: EXAMPLES }).map((path) => {
    const { dependencies, devDependencies } = JSON.parse(readExampleFile(path));
    return Object.entries({ ...dependencies, ...devDependencies })
      .filter(([, version]) => !`${version}`.startsWith("file:"))
      .map(([name, version]) => `'${name}@${version}'`);
  });
}

if (import.meta.main) {
  using recipes = temporaryDirectory();
  for (const packages of [RECIPE_PACKAGES, NEXT_PACKAGES, MIGRATION_PACKAGES, ...listExamplePackages()]) {
    await succeed(recipes.path, `npm install --prefix . ${packages.join(" ")}`);
  }
  using commonJs = temporaryDirectory();
  await succeed(commonJs.path, `npm install --prefix . ${COMMONJS_PACKAGES.join(" ")}`);
  using directory = temporaryDirectory();
  await createViteProject(directory.path, "vanilla-ts");
  await succeed(directory.path, `npm install ${USER_TOOLS.join(" ")}`);
}
