/** Installs a release from a server on this machine, which publishes it. */
import assert from "node:assert/strict";
import { PACKAGE_METADATA } from "../../../tools/release/about.ts";
import { pack } from "../../../tools/release/archive.ts";
import { GENERATED_FILES } from "../../../tools/release/contents.ts";
import { writeInstallers } from "../../../tools/release/installers.ts";
import { getArchiveName, getDirectoryName, type Target, TARGETS } from "../../../tools/release/targets.ts";
import { within } from "../../support/deadline.ts";
import { exists, temporaryDirectory } from "../../support/temporary.ts";

/** A small program that prints its version, instead of ollie. */
const PROGRAM = `#!/bin/sh\necho "ollie ${PACKAGE_METADATA.version}"\n`;

async function minisign(...args: string[]): Promise<void> {
  const { success, stderr } = await new Deno.Command("minisign", { args, stdin: "null" }).output();
  assert(success, new TextDecoder().decode(stderr));
}

/** A release that this machine publishes until the object is disposed of. */
class PublishedRelease implements AsyncDisposable {
  readonly #directory = temporaryDirectory();
  readonly #server: Deno.HttpServer<Deno.NetAddr>;
  /** The files of the release. */
  readonly files = `${this.#directory.path}/files`;
  /** The directory for the installed files. */
  readonly home = `${this.#directory.path}/home`;
  /** The secret key that signs the release. */
  readonly key = `${this.#directory.path}/minisign.key`;

  private constructor() {
    const prefix = `/releases/download/v${PACKAGE_METADATA.version}/`;
    this.#server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, ({ url }) => {
      const { pathname } = new URL(url);
      const file = `${this.files}/${pathname.slice(prefix.length)}`;
      if (!pathname.startsWith(prefix) || !exists(file)) return new Response("there is no such file", { status: 404 });
      return new Response(Deno.readFileSync(file));
    });
  }

  /** Publishes archives with a program, and the installers for them. */
  static async start(program = PROGRAM): Promise<PublishedRelease> {
    const release = new PublishedRelease();
    for (const path of [release.files, release.home]) Deno.mkdirSync(path);
    for (const target of TARGETS) await release.writeArchive(target, program);
    await minisign("-G", "-W", "-s", release.key, "-p", `${release.key}.pub`);
    await writeInstallers(release.files, `http://127.0.0.1:${release.#server.addr.port}`, release.key);
    return release;
  }

  /** Writes an archive. */
  async writeArchive(target: Target, program: string): Promise<void> {
    const path = `${getDirectoryName(target)}/${target.executable}`;
    const file = { path, content: new TextEncoder().encode(program), executable: true };
    Deno.writeFileSync(`${this.files}/${getArchiveName(target)}`, await pack(target.format, [file]));
  }

  /** Signs the sums again. */
  async sign(key: string, comment: string): Promise<void> {
    await minisign("-S", "-s", key, "-t", comment, "-m", `${this.files}/SHA256SUMS`);
  }

  /** Runs the install script. */
  async install(env: Record<string, string> = {}): Promise<{ code: number; stdout: string; stderr: string }> {
    const command = new Deno.Command("sh", {
      args: [`${this.files}/install.sh`],
      env: { HOME: this.home, BIN_DIR: `${this.home}/bin`, ...env },
      stdin: "null",
    });
    const { code, stdout, stderr } = await within(command.output(), "the end of install.sh");
    const text = new TextDecoder();
    return { code, stdout: text.decode(stdout), stderr: text.decode(stderr) };
  }

  /** Lists the files in the directory of the executable, including hidden ones. */
  get installed(): string[] {
    return Array.from(Deno.readDirSync(`${this.home}/bin`), ({ name }) => name);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#server.shutdown();
    this.#directory[Symbol.dispose]();
  }
}

Deno.test("the install script installs the executable for this machine, and replaces it by a new one", async () => {
  await using release = await PublishedRelease.start();
  const bin = `${release.home}/bin`;
  const said = `installed ${bin}/ollie\n`;
  const advice = `put ${bin} first in your PATH, so that your shell finds it\n`;
  assert.deepEqual(await release.install(), { code: 0, stdout: said + advice, stderr: "" });
  Deno.writeTextFileSync(`${bin}/ollie`, "an older one");
  const PATH = `${bin}:${Deno.env.get("PATH")}`;
  assert.deepEqual(await release.install({ PATH }), { code: 0, stdout: said, stderr: "" });
  const { stdout } = await new Deno.Command(`${bin}/ollie`).output();
  assert.equal(new TextDecoder().decode(stdout), `ollie ${PACKAGE_METADATA.version}\n`);
  assert.deepEqual(release.installed, ["ollie"]);
});

Deno.test("the install script reports that it checks only the sum if minisign is missing", async () => {
  await using release = await PublishedRelease.start();
  const tools = `${release.home}/tools`;
  Deno.mkdirSync(tools);
  const names = ["curl", "grep", "gzip", "id", "mkdir", "mktemp", "mv", "rm", "sh", "sha256sum", "tar", "uname"];
  const script = `for name; do ln -s "$(command -v "$name")" ${tools}; done`;
  assert((await new Deno.Command("sh", { args: ["-ec", script, "-", ...names] }).output()).success);
  const { code, stderr } = await release.install({ PATH: tools });
  assert.equal(code, 0);
  assert.match(stderr, /^install\.sh: only the sum is checked: there is no minisign here to check the signature$/m);
  assert.deepEqual(release.installed, ["ollie"]);
});

Deno.test("the install script names BIN_DIR if it cannot write to the directory", async () => {
  await using release = await PublishedRelease.start();
  const BIN_DIR = `${release.key}/bin`;
  const { code, stderr } = await release.install({ BIN_DIR });
  assert.equal(code, 1);
  assert(stderr.endsWith(`install.sh: cannot write to ${BIN_DIR}; set BIN_DIR to another directory\n`), stderr);
});

Deno.test("the install script keeps an older executable if it cannot trust or run the new one", async (t) => {
  const cases: [what: string, damage: (release: PublishedRelease) => Promise<void>, reason: RegExp][] = [
    [
      "the archive is damaged",
      async ({ files }) => {
        const name = Array.from(Deno.readDirSync(files), ({ name }) => name).filter((name) => name.endsWith(".tar.gz"));
        for (const archive of name) await Deno.writeTextFile(`${files}/${archive}`, "x", { append: true });
      },
      /cannot install \S+\.tar\.gz: it is damaged, since its SHA-256 sum is wrong; try again$/,
    ],
    [
      "another key has signed the sums",
      async (release) => {
        const other = `${release.home}/other.key`;
        await minisign("-G", "-W", "-s", other, "-p", `${other}.pub`);
        await release.sign(other, `ollie ${PACKAGE_METADATA.version}`);
      },
      /cannot trust \S+SHA256SUMS: its signature is not that of ollie \S+; do not use the files there$/,
    ],
    [
      "the sums are those of another version",
      (release) => release.sign(release.key, "ollie 0.0.1"),
      /cannot trust \S+SHA256SUMS: /,
    ],
    [
      "there is no archive",
      async ({ files }) => {
        for (const target of TARGETS) await Deno.remove(`${files}/${getArchiveName(target)}`);
      },
      /cannot download \S+\.tar\.gz$/,
    ],
  ];
  for (const [what, damage, reason] of cases) {
    await t.step(what, async () => {
      await using release = await PublishedRelease.start();
      assert.equal((await release.install()).code, 0);
      Deno.writeTextFileSync(`${release.home}/bin/ollie`, "an older one");
      await damage(release);
      const { code, stdout, stderr } = await release.install();
      assert.deepEqual([code, stdout], [1, ""]);
      assert.match(stderr.trim(), reason);
      assert.deepEqual(release.installed, ["ollie"]);
      assert.equal(Deno.readTextFileSync(`${release.home}/bin/ollie`), "an older one");
    });
  }
  await t.step("the executable does not run", async () => {
    await using release = await PublishedRelease.start("#!/bin/sh\nexit 127\n");
    const { code, stderr } = await release.install();
    assert.equal(code, 1);
    assert.match(stderr, /cannot install ollie: the executable does not run here; on Linux it needs glibc 2\.27/);
    assert.deepEqual(release.installed, []);
  });
});

Deno.test("the formula for Homebrew is valid Ruby, and has the files and the sums of the archives", async () => {
  await using release = await PublishedRelease.start();
  const { success } = await new Deno.Command("ruby", { args: ["-c", `${release.files}/ollie.rb`] }).output();
  assert(success);
  const formula = Deno.readTextFileSync(`${release.files}/ollie.rb`);
  const sums = Deno.readTextFileSync(`${release.files}/SHA256SUMS`);
  const pairs = Array.from(formula.matchAll(/\/([^/"]+)"\n +sha256 "(\w+)"/g), ([, name, sum]) => `${sum}  ${name}`);
  assert.equal(pairs.length, 4);
  for (const pair of pairs) assert(sums.includes(`${pair}\n`), pair);
  const installed = Array.from(formula.matchAll(/\.install "([^"]+)"/g), ([, path]) => path);
  assert.deepEqual(installed.sort(), ["ollie", "THIRD_PARTY_NOTICES", ...Object.keys(GENERATED_FILES)].sort());
  // The URL contains the version. `brew audit` rejects a formula that states it again.
  assert.doesNotMatch(formula, /^ *version /m);
  assert.match(formula, new RegExp(`/releases/download/v${PACKAGE_METADATA.version}/`));
});
