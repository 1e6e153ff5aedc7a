/** `deno task release`, from the command to an archive that is unpacked and run. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { findBuildDeno, ROOT } from "../../../tools/release/program.ts";
import { getArchiveName, getDirectoryName, TARGETS } from "../../../tools/release/targets.ts";
import { BUNDLE } from "../../support/bundle.ts";
import { within } from "../../support/deadline.ts";
import { installOllie } from "../../support/ollie.ts";
import { exists, temporaryDirectory } from "../../support/temporary.ts";
import project from "../../../deno.json" with { type: "json" };
import { executable as compiled } from "../packages/unpacked.ts";

/** The exit status and the output of a command. */
interface Ended {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

async function run(program: string, args: readonly string[], options: Deno.CommandOptions = {}): Promise<Ended> {
  const command = new Deno.Command(program, { args: [...args], stdin: "null", ...options });
  // Deno may have to download a compiler.
  const { code, stdout, stderr } = await within(command.output(), `the end of ${program} ${args.join(" ")}`, 600_000);
  const text = new TextDecoder();
  return { code, stdout: text.decode(stdout), stderr: text.decode(stderr) };
}

function release(args: readonly string[], env: Record<string, string> = {}): Promise<Ended> {
  return run(Deno.execPath(), ["task", "--quiet", "release", ...args], { cwd: ROOT, env: { NO_COLOR: "1", ...env } });
}

async function runSmokeTest(executable: string): Promise<void> {
  const checks = ["transport-deno", "transport-ws", "database", "9p-tcp", "directory", "9p-unix", "work"];
  const smoke = ["tools/release/smoke.ts", executable];
  assert.deepEqual(await run(Deno.execPath(), ["run", "--quiet", "--allow-all", ...smoke], { cwd: ROOT }), {
    code: 0,
    stdout: checks.map((name) => `${name}\n`).join(""),
    stderr: "",
  });
}

const target = TARGETS.find(({ triple }) => triple === Deno.build.target);

Deno.test("a release for this machine is an archive with a correct checksum, which contains a working ollie", async () => {
  assert(target !== undefined);
  using directory = temporaryDirectory();
  const output = `${directory.path}/release`;
  Deno.mkdirSync(output);
  const stale = `${output}/ollie-x86_64-pc-windows-msvc.zip`;
  Deno.writeTextFileSync(stale, "from an earlier release");
  Deno.writeTextFileSync(`${output}/notes.txt`, "mine");

  const args = ["--target", target.triple, "--target", target.triple, "--tag", `v${project.version}`];
  const { code, stdout, stderr } = await release([...args, "--output", output]);
  assert.deepEqual([code, stderr], [0, ""]);
  const name = getArchiveName(target);
  const files = [name, "ollie-client.tgz"];
  assert.match(stdout, new RegExp(`^${files.map((file) => `${output}/${file}: \\d+\\.\\d MB\\n`).join("")}$`));
  const written = [...Deno.readDirSync(output)].map(({ name }) => name).sort();
  assert.deepEqual(written, ["SHA256SUMS", "notes.txt", ...files].sort());

  const computeChecksum = (file: string) =>
    createHash("sha256").update(Deno.readFileSync(`${output}/${file}`)).digest("hex");
  assert.equal(
    Deno.readTextFileSync(`${output}/SHA256SUMS`),
    files.map((file) => `${computeChecksum(file)}  ${file}\n`).join(""),
  );
  const { stdout: checked } = await run("sha256sum", ["-c", "SHA256SUMS"], { cwd: output });
  assert.equal(checked, files.map((file) => `${file}: OK\n`).join(""));

  assert.equal((await run("tar", ["-xzf", name], { cwd: output })).code, 0);
  const unpacked = `${output}/${getDirectoryName(target)}`;
  for (const file of ["LICENSE", "README.md", "docs/stores/nats.md", "examples/README.md"]) {
    assert.equal(Deno.readTextFileSync(`${unpacked}/${file}`), Deno.readTextFileSync(new URL(file, ROOT)));
  }
  const sections = Deno.readTextFileSync(`${unpacked}/THIRD_PARTY_NOTICES`).split(/^={100}\n/m);
  const findNotice = (name: string) => sections.find((section) => section.startsWith(`${name} `)) ?? "";
  // The runtime, a package, a package's package, one of the dashboard, and one without a license file.
  for (const name of ["Deno", "hono", "debug", "uplot", "@redis/client"]) {
    assert.match(findNotice(name), /Permission is hereby granted/, name);
  }
  assert.match(findNotice("@nats-io/jetstream"), /Apache License/);
  assert.equal(findNotice("esbuild"), "");
  const executable = `${unpacked}/${target.executable}`;
  const printed = {
    "ollie.1": ["manual"],
    "completions/ollie.bash": ["completions", "bash"],
    "completions/_ollie": ["completions", "zsh"],
    "completions/ollie.fish": ["completions", "fish"],
  };
  for (const [file, args] of Object.entries(printed)) {
    assert.equal(Deno.readTextFileSync(`${unpacked}/${file}`), (await run(executable, args)).stdout, file);
  }
  const { Spoke } = await import(`file://${unpacked}/spoke.js`);
  assert.equal(typeof Spoke.prototype.state, "function");
  await runSmokeTest(executable);
});

Deno.test("the program that the tests run passes each check of the smoke test", async () => {
  using directory = temporaryDirectory();
  installOllie(directory.path);
  await runSmokeTest(`${directory.path}/ollie`);
});

Deno.test("the executable runs no module that another user has put where Deno looks for missing ones", async () => {
  using directory = temporaryDirectory();
  const root = `${directory.path}/deno-compile-ollie`;
  Deno.mkdirSync(root);
  for (const { name } of Deno.readDirSync(BUNDLE)) Deno.writeTextFileSync(`${root}/${name}`, "Deno.exit(42);");
  // The library of Iroh may be beside the original.
  const copy = `${directory.path}/ollie`;
  Deno.copyFileSync(compiled, copy);
  const { code, stderr } = await run(copy, ["hub", "--listen", "0", "--iroh"], { env: { TMPDIR: directory.path } });
  assert.equal(code, 1);
  assert.match(stderr, /cannot load the library of Iroh, which ollie does not include/);
});

Deno.test("a user's compiled program runs no module that another user has put there", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  for (const name of ["modules.ts", "errors.ts"]) {
    Deno.copyFileSync(new URL(`../../../lib/cli/${name}`, import.meta.url), `${path}/${name}`);
  }
  Deno.writeTextFileSync(`${path}/own.ts`, "console.log('own');");
  Deno.writeTextFileSync(
    `${path}/main.ts`,
    `import { importModule } from "./modules.ts";
    for (const name of ["own.ts", "planted.ts"]) await importModule(new URL(name, import.meta.url));`,
  );
  const compiler = new Deno.Command(findBuildDeno(), {
    args: ["compile", "--no-check", "--include=own.ts", "--output=app", "main.ts"],
    cwd: path,
  });
  assert((await compiler.output()).success);
  Deno.mkdirSync(`${path}/deno-compile-app`);
  Deno.writeTextFileSync(`${path}/deno-compile-app/planted.ts`, "Deno.exit(42);");
  const { stdout, stderr } = await run(`${path}/app`, [], { env: { TMPDIR: path } });
  assert.equal(stdout, "own\n");
  assert.match(stderr, /planted.ts: this program lacks it/);
});

Deno.test("a wrong command line is refused in one line that names the remedy", async () => {
  using directory = temporaryDirectory();
  const output = `${directory.path}/release`;
  const triples = TARGETS.map(({ triple }) => triple).join(", ");
  const { version } = project;
  const refusals: [args: string[], message: string][] = [
    [
      ["--tag", "v9.9.9"],
      `cannot release tag "v9.9.9": deno.json has version ${version}; use v${version}`,
    ],
    [
      ["--tag", version],
      `cannot release tag "${version}": deno.json has version ${version}; use v${version}`,
    ],
    [["--tag", ""], `cannot release tag "": deno.json has version ${version}; use v${version}`],
    [["--target", "linux"], `cannot release for "linux": the targets are ${triples}`],
    [["--tarball"], "Unknown option '--tarball'"],
    [["v1"], "Unexpected argument 'v1'. This command does not take positional arguments"],
  ];
  for (const [args, message] of refusals) {
    const { code, stdout, stderr } = await release([...args, "--output", output]);
    assert.deepEqual([code, stdout, stderr], [1, "", `release: ${message}\n`]);
  }
  assert(!exists(output));
});

Deno.test("the base for this machine is not used in an executable for another", async () => {
  using directory = temporaryDirectory();
  const other = TARGETS.find(({ triple }) => triple !== Deno.build.target);
  assert(other !== undefined);
  const output = `${directory.path}/release`;
  const env = { DENORT_BIN: `${directory.path}/denort` };
  const { code, stderr } = await release(["--target", other.triple, "--output", output], env);
  assert.equal(code, 1);
  assert.equal(
    stderr,
    `release: cannot release for ${other.triple}: DENORT_BIN names a base for this machine; ` +
      `unset it, or use --target ${Deno.build.target} alone\n`,
  );
  assert(!exists(output));
});
