/**
 * `ollie work --handlers`: files that are added, changed and removed, and files that ollie refuses to
 * run.
 */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { until } from "../../../support/deadline.ts";
import { OLLIE, ollie, Running, succeed } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/** A bus with a directory of handlers, and `ollie work --handlers` for it. */
class Handlers implements AsyncDisposable {
  readonly #directory = temporaryDirectory();
  readonly path = this.#directory.path;
  /** A test exposes `path` to other users. Without Landlock, root would refuse a bus in it. */
  readonly #busDirectory = temporaryDirectory();
  readonly #busPath = `${this.#busDirectory.path}/bus`;
  readonly bus = new DirectoryBus(this.#busPath);
  #running: Running | undefined;

  constructor() {
    Deno.mkdirSync(`${this.path}/handlers`);
  }

  get running(): Running {
    return this.#running ??= new Running([...OLLIE, "work", "--handlers", `${this.path}/handlers`, this.#busPath]);
  }

  /** Moves a complete file into its place, so that ollie never reads a part of it. */
  put(name: string, text: string, mode = 0o755): string {
    const path = `${this.path}/handlers/${name}`;
    Deno.writeTextFileSync(`${this.path}/new`, text);
    Deno.chmodSync(`${this.path}/new`, mode);
    Deno.renameSync(`${this.path}/new`, path);
    return path;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#running?.[Symbol.asyncDispose]();
    await this.bus.close();
    this.#busDirectory[Symbol.dispose]();
    this.#directory[Symbol.dispose]();
  }
}

Deno.test("a handler works from the moment its file is added until it is removed", async () => {
  await using handlers = new Handlers();
  const { running, bus } = handlers;
  const path = handlers.put(
    "colors.sh",
    '#!/bin/sh\n# ollie: -g colors --event="color" -j 2\necho "$OLLIE_GROUP $(cat)"\n',
  );
  assert.equal(await running.stderr.next(), `ollie work: ${path} works on the group colors`);
  await bus.publish("size", "1");
  await bus.publish("color", "red");
  assert.equal(await running.stdout.next(), "colors red");
  handlers.put("sizes", "#!/bin/sh\n: '\n/* ollie: -g sizes -e size */\n'\ncat; echo\n");
  assert.match(await running.stderr.next() ?? "", /sizes works on the group sizes$/);
  assert.equal(await running.stdout.next(), "1");

  handlers.put("colors.sh", '#!/bin/sh\n# ollie: -g all-colors\necho "$OLLIE_GROUP $(cat)"\n');
  assert.equal(await running.stderr.next(), `ollie work: ${path} works on the group all-colors`);
  assert.deepEqual((await running.stdout.take(2)).sort(), ["all-colors 1", "all-colors red"]);

  Deno.removeSync(path);
  assert.equal(await running.stderr.next(), `ollie work: ${path} takes no more jobs`);
  await until("the end of the worker", async () => {
    return (await bus.groups.list()).every(({ name, workers }) => workers === (name === "sizes" ? 1 : 0));
  });
  running.signal("SIGTERM");
  assert.equal((await running.status).code, 0);
});

Deno.test("a file that others could change, or that has no options, is not run and is reported once", async () => {
  await using handlers = new Handlers();
  const script = "#!/bin/sh\n# ollie: -g g\necho run\n";
  const shared = handlers.put("shared", script, 0o775);
  const plain = handlers.put("plain", "#!/bin/sh\necho run\n");
  const wrong = handlers.put("wrong", "#!/bin/sh\n# ollie: -g g --job 2\n");
  const open = handlers.put("open", "#!/bin/sh\n# ollie: -g g -e 'a\n");
  const windows = handlers.put("windows", script.replaceAll("\n", "\r\n"));
  const still = handlers.put("still", script, 0o644);
  const target = handlers.put("notes", "to do\n", 0o644);
  const link = `${handlers.path}/handlers/link`;
  Deno.symlinkSync(target, link);
  const expected = [
    `${shared} is not run: other users can change ${shared}; make it yours alone with chown and chmod go-w, ` +
    `or trust it with OLLIE_TRUSTED_PATHS=${shared} (in a program: trustPath)`,
    `${plain} is not run: its first lines have no options; write a comment such as "# ollie: -g resize -e image.>"`,
    `${wrong} is not run: unknown option --job; did you mean --jobs?`,
    `${open} is not run: 'a has a backslash, or quotes that are open, typographic or need a shell; ` +
    "write it as in -e 'order.>'",
    `${windows} is not run: it has CRLF line ends or a byte order mark; ` +
    "save it as plain UTF-8 with LF, as dos2unix does",
    `${still} is not run: it is not executable; remedy: chmod +x ${still}`,
    `${link} is not run: it is a symbolic link`,
  ];
  const lines = await handlers.running.stderr.take(expected.length);
  assert.deepEqual(lines.sort(), expected.map((line) => `ollie work: ${line}`).sort());
  // If ollie reported the refused files again, those lines would come before the line about this file.
  const good = handlers.put("good", script);
  assert.equal(await handlers.running.stderr.next(), `ollie work: ${good} works on the group g`);
});

Deno.test("ollie work runs no file from a directory that others could change or replace", async () => {
  for (const [where, mode] of [["/handlers", 0o1777], ["", 0o777]] as const) {
    await using handlers = new Handlers();
    handlers.put("good", "#!/bin/sh\n# ollie: -g g\necho run\n");
    Deno.chmodSync(`${handlers.path}${where}`, mode);
    const line = await handlers.running.stderr.next() ?? "";
    const message = `other users can change ${handlers.path}${where};`;
    assert(line.startsWith(`ollie work: ${handlers.path}/handlers is not run: ${message}`), line);
    Deno.chmodSync(`${handlers.path}${where}`, 0o755);
    assert.match(await handlers.running.stderr.next() ?? "", /good works on the group g$/);
  }
});

Deno.test("ollie work refuses handlers that the server of a bus could write", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await succeed("pub", "-d", "red", `${path}/served`, "color");
  for (const bus of ["served", "new"]) Deno.mkdirSync(`${path}/${bus}/handlers`, { recursive: true });
  // A server has made this bus, and no client has published yet.
  for (const part of ["events", "index", "handlers"]) Deno.mkdirSync(`${path}/unused/${part}`, { recursive: true });
  Deno.symlinkSync("served/handlers", `${path}/link`);
  for (
    const [handlers, bus, owner] of [
      ["served/handlers", "served", "served"],
      ["served", "served", "served"],
      ["link", "served", "served"],
      ["served/handlers", "ws://127.0.0.1:1", "served"],
      ["new/handlers", "new", "new"],
      ["unused/handlers", "ws://127.0.0.1:1", "unused"],
    ]
  ) {
    const { code, stderr } = await ollie(["work", "--handlers", handlers, bus], { cwd: path });
    const reason =
      `it is inside the bus ${path}/${owner}, whose servers could overwrite them; move the handlers out of the bus`;
    assert.deepEqual([code, stderr], [1, `ollie work: cannot run the handlers in ${handlers}: ${reason}\n`]);
  }
});

/** Returns a handler of the group `mail` that prints a word. */
const mailScript = (word: string) => `#!/bin/sh\n# ollie: -g mail -e mail\necho ${word}\n`;

Deno.test("the backup of a handler is not run", async () => {
  await using handlers = new Handlers();
  const suffixes = ["~", ".~1~", ".bak", ".BAK", ".orig", ".save.1", ".dpkg-old", ".ucf-dist", ".rpmsave", ".pacnew"];
  const names = ["#mail#", ...suffixes.map((suffix) => `mail${suffix}`)];
  const backups = names.map((name) => handlers.put(name, mailScript("old"))).sort();
  assert.deepEqual(
    (await handlers.running.stderr.take(backups.length)).sort(),
    backups.map((path) => `ollie work: ${path} is not run: it has the name of a backup; to run it, rename it`).sort(),
  );
  const path = handlers.put("mail.baker", mailScript("new"));
  assert.equal(await handlers.running.stderr.next(), `ollie work: ${path} works on the group mail`);
});

Deno.test("a second file for a group is refused until the first is removed", async () => {
  await using handlers = new Handlers();
  const [first, second] = ["b", "a copy of b"].map((name) => handlers.put(name, mailScript(name)));
  const { running, bus } = handlers;
  const expectLine = async (line: string) => assert.equal(await running.stderr.next(), `ollie work: ${line}`);
  const refusal =
    `is not run: the file ${first} already handles the group mail; remove one file, or name another group, ` +
    "with --new to skip the stored events";
  await expectLine(`${second} ${refusal}`);
  await expectLine(`${first} works on the group mail`);

  // The running handler keeps the group, although this name comes first.
  const added = handlers.put("a", mailScript("a"));
  await expectLine(`${added} ${refusal}`);
  for (let i = 0; i < 4; i++) await bus.publish("mail", "");
  assert.deepEqual(await running.stdout.take(4), ["b", "b", "b", "b"]);

  // It also does so while an editor writes it.
  Deno.removeSync(second);
  handlers.put("b", "");
  assert.match(await running.stderr.next() ?? "", /b is not run: its first lines have no options/);
  await expectLine(`${first} takes no more jobs`);
  handlers.put("b", mailScript("b"));
  await expectLine(`${first} works on the group mail`);

  Deno.removeSync(first);
  await expectLine(`${first} takes no more jobs`);
  await expectLine(`${added} works on the group mail`);
});
