/** Creates a new user's projects with npm and Vite's templates. Running this module fills npm's cache for them. */
import assert from "node:assert/strict";
import { dirname } from "node:path";
import { LIBRARY, packModules } from "../../../tools/release/npm_module.ts";
import { within } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { node } from "../runtimes.ts";

/** Exact versions, so that a test fails only after a change of Ollie. */
const CREATE_VITE = "create-vite@9.4.1";
const VITE = "vite@8.4.3";
export const TYPESCRIPT = "typescript@7.0.2";

/** The tools with which users test and bundle their programs. */
export const USER_TOOLS = ["vitest@4.1.12", "jest@30.5.2", "esbuild@0.28.2"];

const NODE_SERVER = "@hono/node-server@2.2.0";

/** The further packages of each template, and of the guide that uses it. */
const PACKAGES = {
  "vanilla-ts": [],
  "react-ts": [
    NODE_SERVER,
    "@types/node@26.6.12",
    "@types/react@19.3.4",
    "@types/react-dom@19.3.0",
    "@vitejs/plugin-react@6.4.0",
    "hono@5.0.6",
    "oxlint@1.99.0",
    "react@19.3.1",
    "react-dom@19.3.1",
  ],
};

/** The libraries with which the guides check JWTs and reach PostgreSQL. */
export const JOSE = "jose@6.3.1";
export const PG = "pg@8.23.1";

/** The tools of the recipes in docs/guides/node.md. Next.js is large, so it has an install of its own. */
export const RECIPE_PACKAGES = ["@types/node@26.6.12", "fastify@5.12.10", JOSE, "pm2@7.0.4", "vitest@4.1.12"];
export const NEXT_PACKAGES = [TYPESCRIPT, "@types/react@19.3.4", "next@16.5.3", "react@19.3.1", "react-dom@19.3.1"];

/** The tools of a project on NestJS, and of the guide's recipe for Jest. */
export const COMMONJS_PACKAGES = [
  "typescript@5.9.3",
  "@types/node@26.6.12",
  "jest@30.5.2",
  "ts-jest@29.4.16",
  "@swc/core@1.16.32",
  "@swc/jest@0.2.39",
];

/** The libraries with which docs/guides/migrating.md compares Ollie. */
export const MIGRATION_PACKAGES = ["bullmq@6.9.0", "ioredis@5.6.0", "socket.io@4.8.4", "socket.io-client@4.8.4"];

/** The library of the resumable answers in docs/guides/agents.md, and the tools that check and serve them. */
export const CHAT_PACKAGES = [
  "@tanstack/ai@1.11.0",
  "@tanstack/ai-client@1.4.0",
  "@types/node@26.6.12",
  "hono@5.0.6",
  NODE_SERVER,
  TYPESCRIPT,
];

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
  template: keyof typeof PACKAGES,
  client?: Uint8Array,
): Promise<string> {
  const project = `${parent}/${template}`;
  await succeed(parent, `npx ${CREATE_VITE} ${template} --template ${template} --no-interactive`);
  const packages = [VITE, TYPESCRIPT, ...PACKAGES[template]];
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

if (import.meta.main) {
  using recipes = temporaryDirectory();
  for (const packages of [RECIPE_PACKAGES, NEXT_PACKAGES, [PG], MIGRATION_PACKAGES, CHAT_PACKAGES]) {
    await succeed(recipes.path, `npm install --prefix . ${packages.join(" ")}`);
  }
  using commonJs = temporaryDirectory();
  await succeed(commonJs.path, `npm install --prefix . ${COMMONJS_PACKAGES.join(" ")}`);
  using directory = temporaryDirectory();
  await createViteProject(directory.path, "react-ts");
  await succeed(directory.path, `npm install ${USER_TOOLS.join(" ")}`);
}
