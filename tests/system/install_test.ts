/** `deno task install`, and the command that it installs, for users with an empty home. */
import assert from "node:assert/strict";
import { cpSync, readdirSync } from "node:fs";
import { dirname } from "node:path";
import { quoteShellWord } from "../../lib/platform/encoding/printable.ts";
import { VERSION } from "../../lib/platform/runtime/version.ts";
import { ROOT } from "../../tools/release/program.ts";
import { end, type Ended, Running, shell } from "../support/ollie.ts";
import { runPage } from "../support/page.ts";
import { temporaryDirectory } from "../support/temporary.ts";

/** This process's cache has the packages, so an installation downloads none. */
const CACHE: string = JSON.parse((await shell(`${quoteShellWord(Deno.execPath())} info --json`)).stdout).denoDir;

/** A user without privileges, who can still read that cache. */
const AS_USER = ["unshare", "--user", "--map-user=1234", "--map-group=1234"];

/** A user with a home, a checkout and a Deno. */
class User implements Disposable {
  readonly #directory = temporaryDirectory();
  readonly path = this.#directory.path;
  readonly home = `${this.path}/Ann's "home" $1`;
  readonly checkout = `${this.path}/checkout`;
  readonly command = `${this.home}/.local/bin/ollie`;
  /** The words before a program of this user. */
  readonly under = [...AS_USER, "env", "-i", `HOME=${this.home}`, "PATH=/usr/bin:/bin", "SHELL=/bin/bash"];

  constructor() {
    Deno.chmodSync(this.path, 0o755);
    Deno.mkdirSync(this.home);
    for (const name of ["cli.ts", "mod.ts", "deno.json", "deno.lock", "package.json", "lib", "tools"]) {
      cpSync(new URL(name, ROOT), `${this.checkout}/${name}`, { recursive: true });
    }
    Deno.copyFileSync(Deno.execPath(), `${this.checkout}/deno`);
  }

  /** Runs a script in a new terminal. */
  type(script: string, flags = "-ec"): Promise<Ended> {
    return shell([...this.under, "bash", flags, script].map(quoteShellWord).join(" "), { cwd: this.home });
  }

  /** @param under the words before the task */
  async install(under = this.under): Promise<{ code: number; stdout: string; stderr: string }> {
    const task = [...under, `DENO_DIR=${CACHE}`, "./deno", "task", "--quiet", "install"].map(quoteShellWord).join(" ");
    const { code, stdout, stderr } = await shell(`umask 077; ${task}`, { cwd: this.checkout });
    return { code, stdout, stderr };
  }

  [Symbol.dispose](): void {
    this.#directory[Symbol.dispose]();
  }
}

Deno.test("a user who follows what the task prints has the command, without the checkout", async (t) => {
  using user = new User();
  const { code, stdout, stderr } = await user.install();
  assert.deepEqual({ code, stderr }, { code: 0, stderr: "" });
  assert(stdout.startsWith(`Installed ${user.command}\n`), stdout);
  Deno.removeSync(user.checkout, { recursive: true });
  const succeed = async (script: string) => {
    const { code, stdout, stderr } = await user.type(`. ~/.profile\n${script}`);
    assert.equal(code, 0, stderr);
    return stdout;
  };

  await t.step("this terminal and new ones find it", async () => {
    const advice = stdout.match(/^ {2}.*\n/gm)?.join("");
    assert.equal((await user.type(`${advice}ollie --version`)).stdout, `ollie ${VERSION}\n`);
    for (const flags of ["-ic", "-lc"]) {
      assert.equal((await user.type("command -v ollie", flags)).stdout, `${user.command}\n`);
    }
  });

  await t.step("timeout, xargs, cron and a job start it, also in another project", async () => {
    const printed = await succeed(`
      echo '{' | tee deno.json > package.json
      timeout 600 ollie pub -d 1 ./bus a
      echo 2 | xargs -I N ollie pub -d N ./bus a
      env -i "$(command -v ollie)" pub -d 3 ./bus a
      ollie work -g copy -e a --drain ./bus -- ollie pub ./copies b
      ollie sub --all -f text --ready-fd 7 ./copies 7> ready
      wc -l < ready`);
    assert.equal(printed, "b 1\nb 2\nb 3\n1\n");
  });

  await t.step("a job gets the PATH of its worker, also one without node", async () => {
    const work = `env PATH=/none "$(command -v ollie)" work -g path -e a --drain ./bus -- /bin/sh -c 'echo $PATH'`;
    assert.equal(await succeed(work), "/none\n".repeat(3));
  });

  await t.step("it has only the permissions of the executable", async () => {
    await succeed(`echo 'console.log(Deno.permissions.querySync({ name: "env", variable: "HOME" }).state)' > probe.js`);
    const probe = await succeed(`sed 's|--no-config .*|--no-config probe.js|' "$(command -v ollie)" | sh`);
    assert.equal(probe, "prompt\n");
  });

  await t.step("Iroh works without a download", async () => {
    const args = ["hub", "--listen", "0", "--iroh", `${user.home}/remote`];
    await using hub = new Running([...user.under, "NPM_CONFIG_REGISTRY=http://127.0.0.1:1/", user.command, ...args]);
    const address = await hub.stdout.next() ?? assert.fail((await hub.stderr.rest()).join("\n"));
    assert.equal(await succeed(`ollie pub -d red '${address}' color; ollie sub -f text ./remote`), "color red\n");
  });

  await t.step("the shell examples of the README print what it says", async () => {
    const definition = `unset -f ollie; export HOME=${quoteShellWord(user.home)}; . "$HOME/.profile"\n`;
    await runPage("README.md", { definition });
  });

  await t.step("the line that removes it leaves nothing", async () => {
    await succeed(/^To remove it: (.*)/m.exec(stdout)?.[1] ?? "false");
    assert.deepEqual(readdirSync(`${user.home}/.local/bin`), []);
  });
});

Deno.test("an upgrade changes the command, and leaves a running hub its modules", async () => {
  using user = new User();
  await user.install();
  await using hub = new Running([...user.under, user.command, "hub", "--listen", "0", `${user.home}/bus`]);
  const address = await hub.listening();
  const main = Deno.readTextFileSync(`/proc/${hub.pid}/cmdline`).split("\0").find((word) => word.endsWith("/cli.js"));
  const listModules = () => readdirSync(dirname(main ?? assert.fail("the hub has no main module"))).sort();
  const modules = listModules();
  // This renames chunks, since their names have a hash.
  const version = `${user.checkout}/lib/platform/runtime/version.ts`;
  Deno.writeTextFileSync(version, Deno.readTextFileSync(version).replace(`"${VERSION}"`, '"99.0.0"'));

  const { stdout } = await user.install([...user.under, `PATH=${user.home}/.local/bin:/usr/bin:/bin`]);
  assert.doesNotMatch(stdout, /PATH/);
  assert.equal((await user.type("~/.local/bin/ollie --version")).stdout, "ollie 99.0.0\n");
  assert.deepEqual(listModules(), modules);
  assert.equal((await (await fetch(new URL("/openapi.json", address))).json()).info.version, VERSION);
  await end(hub);
});

Deno.test("each user can run what root has installed, without a home that it can write to", async () => {
  using user = new User();
  await shell("chmod -R go= .", { cwd: user.checkout });
  const { code, stderr } = await user.install(["env", `BIN_DIR=${user.path}/bin`]);
  assert.equal(code, 0, stderr);
  // All users can write here, so the hub confines itself with Landlock.
  Deno.mkdirSync(`${user.path}/bus`);
  Deno.chmodSync(`${user.path}/bus`, 0o777);
  for (const home of [[], ["HOME=/usr"]]) {
    const stranger = ["setpriv", "--reuid=60998", "--regid=60998", "--clear-groups", "env", "-i", "-C", "/", ...home];
    await using hub = new Running([...stranger, `${user.path}/bin/ollie`, "hub", "--listen", "0", `${user.path}/bus`]);
    const response = await fetch(new URL("/openapi.json", await hub.listening()));
    assert.equal(response.status, 200, await response.text());
    // Deno would answer this signal with a debugger.
    hub.signal("SIGUSR1");
    assert.equal((await hub.status).signal, "SIGUSR1");
  }
});

Deno.test("the task keeps a file that it has not written", async () => {
  using user = new User();
  await user.type("mkdir -p .local/bin; echo 'echo another' > .local/bin/ollie");
  const { code, stderr } = await user.install();
  assert.equal(code, 1);
  assert(stderr.startsWith(`cannot install ${user.command}: another file has that name`), stderr);
  assert.equal(Deno.readTextFileSync(user.command), "echo another\n");
});
