/** Installs the npm packages from a registry on this machine. */
import assert from "node:assert/strict";
import { PACKAGE_METADATA } from "../../../tools/release/about.ts";
import { buildMainPackage, buildPlatformPackage } from "../../../tools/release/npm.ts";
import { TARGETS } from "../../../tools/release/targets.ts";
import { within } from "../../support/deadline.ts";
import { Running } from "../../support/ollie.ts";
import { exists, temporaryDirectory } from "../../support/temporary.ts";
import { node } from "../runtimes.ts";
import { NpmRegistry } from "./npm_registry.ts";
import { target, unpackTo } from "./unpacked.ts";

/** Builds the packages. The executables for other machines are empty files. */
async function publishAll(registry: NpmRegistry, directory: string): Promise<void> {
  const unpacked = `${directory}/unpacked`;
  await unpackTo(unpacked);
  await registry.publish(await buildMainPackage(unpacked));
  for (const other of TARGETS) {
    if (other !== target) {
      Deno.mkdirSync(`${directory}/${other.triple}`);
      for (const name of [other.executable, "LICENSE", "THIRD_PARTY_NOTICES"]) {
        Deno.writeTextFileSync(`${directory}/${other.triple}/${name}`, "");
      }
    }
    await registry.publish(
      await buildPlatformPackage(other, other === target ? unpacked : `${directory}/${other.triple}`),
    );
  }
}

/** The result of a process of npm or Ollie. */
interface Ended {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Returns a function that runs programs. Their npm gets Ollie from a registry, and stores it in a directory. */
function runnerFor(registry: NpmRegistry, directory: string) {
  const env = {
    NO_COLOR: "1",
    "npm_config_@ollie:registry": registry.url,
    // The command also runs on a Node that is too old for the modules, about which npm warns.
    npm_config_loglevel: "error",
    npm_config_cache: `${directory}/cache`,
    npm_config_prefix: `${directory}/global`,
    npm_config_ignore_scripts: "true",
    npm_config_audit: "false",
    npm_config_yes: "true",
  };
  return async (cwd: string, program: string, ...args: string[]): Promise<Ended> => {
    const command = new Deno.Command(program, { args, cwd, stdin: "null", env });
    const { code, stdout, stderr } = await within(command.output(), `the end of ${program} ${args.join(" ")}`);
    const text = new TextDecoder();
    return { code, stdout: text.decode(stdout), stderr: text.decode(stderr) };
  };
}

Deno.test("npm installs the executable for this machine without scripts, and npx runs it", async (t) => {
  using directory = temporaryDirectory();
  await using registry = new NpmRegistry();
  await publishAll(registry, directory.path);
  const run = runnerFor(registry, directory.path);
  const version = { code: 0, stdout: `ollie ${PACKAGE_METADATA.version}\n`, stderr: "" };
  const project = `${directory.path}/project`;
  Deno.mkdirSync(project);
  Deno.writeTextFileSync(`${project}/package.json`, "{}");

  await t.step("in a project, npx runs the executable without Node", async () => {
    assert.equal((await run(project, "npm", "install", PACKAGE_METADATA.name)).code, 0);
    const installed = Array.from(Deno.readDirSync(`${project}/node_modules/@ollie`), ({ name }) => name).sort();
    assert.deepEqual(installed, [`${target?.os}-${target?.cpu}`, "ollie"]);
    for (const name of installed) assert(exists(`${project}/node_modules/@ollie/${name}/THIRD_PARTY_NOTICES`), name);
    const linked = Deno.realPathSync(`${project}/node_modules/.bin/ollie`);
    assert.equal(linked, Deno.realPathSync(`${project}/node_modules/@ollie/${installed[0]}/ollie`));
    assert.deepEqual(await run(project, "npx", "ollie", "--version"), version);
    assert.equal((await run(project, "npx", "ollie", "pub", "--data", "red", "./bus", "color")).code, 0);
    assert.equal((await run(project, "npx", "ollie", "sub", "--format", "text", "bus")).stdout, "color red\n");
  });

  await t.step("the same package is a module", async () => {
    const program = 'const { openBus } = require("@ollie/ollie"); console.log(openBus.name)';
    assert.equal((await run(project, node, "-e", program)).stdout, "openBus\n");
  });

  await t.step("without a project, npx installs and runs it", async () => {
    assert.deepEqual(await run(directory.path, "npx", PACKAGE_METADATA.name, "--version"), version);
  });

  await t.step("a global installation passes on arguments, the exit status and signals", async () => {
    assert.equal((await run(project, "npm", "install", "--global", PACKAGE_METADATA.name)).code, 0);
    assert(exists(`${directory.path}/global/share/man/man1/ollie.1`));
    const ollie = `${directory.path}/global/bin/ollie`;
    assert.equal((await run(project, ollie, "sub", "--format", "text", "bus")).stdout, "color red\n");
    assert.equal((await run(project, ollie, "sub", "--nothing")).code, 2);
    await using running = new Running([ollie, "hub", "--listen", "0"]);
    await running.listening();
    running.signal("SIGTERM");
    assert.equal((await running.status).code, 0);
  });

  await t.step("ollie names the missing package if npm has not installed the executable", async () => {
    Deno.removeSync(`${project}/node_modules`, { recursive: true });
    assert.equal((await run(project, "npm", "install", "--omit=optional", PACKAGE_METADATA.name)).code, 0);
    const { code, stderr } = await run(project, "npx", "ollie", "--version");
    assert.equal(code, 1);
    assert.match(
      stderr,
      /^ollie: cannot start: the package @ollie\/\S+ is not installed; install again without --omit/,
    );
  });

  await t.step("ollie names the supported machines on a machine without an executable", async () => {
    const launcher = `${project}/node_modules/@ollie/ollie/ollie.cjs`;
    const script = `Object.defineProperty(process, "platform", { value: "sunos" });
      require(${JSON.stringify(launcher)})`;
    const { code, stderr } = await run(project, "node", "-e", script);
    assert.equal(code, 1);
    assert.match(stderr, /^ollie: cannot start on sunos-\S+: there are executables for linux-x64, linux-arm64, /);
  });
});
