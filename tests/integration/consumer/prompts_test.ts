/** The permission prompts of a program that Deno runs on a terminal. */
import assert from "node:assert/strict";
import { temporaryDirectory } from "../../support/temporary.ts";

const CONFIG = import.meta.resolve("../../../deno.json");

const OPENING = `import { openBus } from "${import.meta.resolve("../../../mod.ts")}";
await using bus = await openBus(Deno.args[0]);`;

const APPLICATION = `${OPENING}
await bus.publish("color", "first", { key: "k", headers: { a: "b" } });
await using colors = bus.subscribe("color", { from: "start", cursor: Deno.args[1] });
const job = Promise.withResolvers();
await bus.work("paint", "color", job.resolve).ready;
for (const color of ["red", "green"]) await bus.publish("color", color);
await bus.publish("color", "last", { delayMs: 1 });
for await (const { detail } of colors) if (detail === "last") break;
await job.promise;`;

const PUBLISHER = `${OPENING}
for (const color of ["red", "green"]) await bus.publish("color", color);`;

const READER = `${OPENING}
for await (const _ of bus.subscribe("color", { from: "start" })) break;`;

/** A folder in which programs run on a terminal. */
class Project implements Disposable {
  readonly #directory = temporaryDirectory();
  readonly path = Deno.realPathSync(this.#directory.path);

  /**
   * Runs a program, and answers its prompts.
   *
   * @param words the flags of Deno, `app.js`, and the arguments
   * @param denied the permission to deny
   * @returns the prompts and the error, with `~` for this folder
   */
  async run(code: string, words: string, denied?: string): Promise<{ prompts: string[]; error: string | undefined }> {
    Deno.writeTextFileSync(`${this.path}/app.js`, code);
    const child = new Deno.Command("script", {
      args: ["-qec", `exec "$DENO" run --no-lock --config "$CONFIG" ${words}`, "/dev/null"],
      cwd: this.path,
      env: { DENO: Deno.execPath(), CONFIG: decodeURIComponent(new URL(CONFIG).pathname), NO_COLOR: "1" },
      stdin: "piped",
      stdout: "piped",
    }).spawn();
    const keyboard = child.stdin.getWriter();
    let screen = "";
    const listPrompts = () =>
      Array.from(screen.matchAll(/Deno requests (\w+) access(?: to "(.*)")?/g), ([, name, path]) => `${name} ${path}`);
    // Deno discards what is typed just as a prompt appears, so repeat the answer until it takes one.
    const typing = setInterval(() => {
      const unanswered = listPrompts().at(screen.match(/(?:Granted|Denied) \w+ access/g)?.length ?? 0);
      if (unanswered === undefined) return;
      keyboard.write(new TextEncoder().encode(unanswered.startsWith(`${denied} `) ? "n\n" : "y\n")).catch(() => {});
    }, 300);
    for await (const text of child.stdout.pipeThrough(new TextDecoderStream())) screen += text;
    clearInterval(typing);
    await keyboard.close().catch(() => {});
    const { success } = await child.status;
    screen = screen.replaceAll(this.path, "~");
    return { prompts: listPrompts(), error: success ? undefined : /Error: (.*)/.exec(screen)?.[1] ?? screen };
  }

  [Symbol.dispose](): void {
    this.#directory[Symbol.dispose]();
  }
}

/** The result of a program that succeeds after it has asked for some directories. */
function askedFor(...directories: string[]) {
  return { prompts: directories.flatMap((path) => [`read ${path}`, `write ${path}`]), error: undefined };
}

Deno.test("a program asks once to read and once to write its directory, whether that is new or not", async () => {
  using project = new Project();
  assert.deepEqual(await project.run(APPLICATION, "app.js ./new/bus"), askedFor("~/new/bus"));
  assert.deepEqual(await project.run(APPLICATION, 'app.js "$PWD/new/bus"'), askedFor("~/new/bus"));
});

Deno.test("a program asks for the directories of its database and of its cursor", async () => {
  using project = new Project();
  for (const name of ["data", "state"]) Deno.mkdirSync(`${project.path}/${name}`);
  const result = await project.run(APPLICATION, "app.js sqlite:data/bus.db state/cursor");
  assert.deepEqual(result, askedFor("~/data", "~/state"));
});

Deno.test("a program asks for both paths of a directory behind a symbolic link", async () => {
  using project = new Project();
  Deno.mkdirSync(`${project.path}/real`);
  Deno.symlinkSync("real", `${project.path}/link`);
  assert.deepEqual(await project.run(APPLICATION, "app.js link/bus"), askedFor("~/link/bus", "~/real/bus"));
  assert.deepEqual(await project.run(APPLICATION, "app.js sqlite:link/bus.db"), askedFor("~/link", "~/real"));
});

Deno.test("a denial ends the prompts with one error that names the flag", async () => {
  using project = new Project();
  for (const [denied, prompts] of [["read", ["read ~/bus"]], ["write", ["read ~/bus", "write ~/bus"]]] as const) {
    const result = await project.run(APPLICATION, "app.js bus", denied);
    assert.deepEqual(result.prompts, prompts);
    assert.match(result.error ?? "", RegExp(`^cannot open bus: Deno does not let .* ~/bus: .* --allow-${denied}`));
  }
});

Deno.test("a program with flags is asked only for what it lacks and needs", async () => {
  using project = new Project();
  assert.deepEqual(await project.run(APPLICATION, "--allow-read=app --allow-write=app app.js app"), askedFor());
  assert.deepEqual(await project.run(PUBLISHER, "--allow-read=bus --allow-write=bus app.js bus"), askedFor());
  assert.deepEqual(await project.run(READER, "--allow-read=bus app.js bus"), askedFor());
  const result = await project.run(PUBLISHER, "--allow-read=bus app.js bus");
  assert.deepEqual(result, { prompts: ["write ~/bus"], error: undefined });
});

Deno.test("a program with --no-prompt opens the bus, and fails at its first use", async () => {
  using project = new Project();
  const { prompts, error } = await project.run(PUBLISHER, "--no-prompt app.js bus");
  assert.deepEqual(prompts, []);
  assert.match(error ?? "", /^cannot publish to bus: Deno does not let this program read/);
});
