/** Workers of several users. */
import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { DirectoryBus } from "../../../../../lib/backends/mod.ts";
import { databasePath } from "../../../../backends/store/work/database.ts";
import { within } from "../../../../support/deadline.ts";
import { OLLIE, Running, succeed } from "../../../../support/ollie.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";

/** Runs a command as a user who may read and write all files, but owns only some. */
const AS_GUEST = ["--bounding-set", "-fowner"];

Deno.test("a worker shares a group whose files belong to another user", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  await using bus = new DirectoryBus(path);
  {
    await using jobs = bus.work("g", "job.*");
    await jobs.ready;
  }
  await bus.close();
  for (const { name, isFile } of Deno.readDirSync(`${path}/work`)) {
    if (isFile) Deno.chownSync(`${path}/work/${name}`, 65_533, 65_533);
  }
  await bus.publish("job.x", "1");
  const handler = fileURLToPath(new URL("../../../../backends/store/work/handler.ts", import.meta.url));
  const args = ["run", "--quiet", "--no-check", "--no-prompt", "-A", handler, path, "g", directory.path, "0"];
  const child = new Deno.Command("setpriv", { args: [...AS_GUEST, Deno.execPath(), ...args], stdout: "piped" })
    .spawn();
  const output = child.stdout.getReader();
  const { value } = await within(output.read(), "the handled job");
  assert.equal(new TextDecoder().decode(value), "1\n");
  child.kill("SIGKILL");
  await Promise.all([output.cancel(), child.status]);
});

Deno.test("ollie work runs no handler of another user", async () => {
  using directory = temporaryDirectory();
  const handler = `${directory.path}/handlers/foreign`;
  await succeed("pub", "-d", "red", `${directory.path}/bus`, "color");
  Deno.mkdirSync(`${directory.path}/handlers`);
  Deno.writeTextFileSync(handler, "#!/bin/sh\n# ollie: -g g\n", { mode: 0o755 });
  Deno.chownSync(handler, 1000, 1000);
  await using worker = new Running([
    ...OLLIE,
    "work",
    "--handlers",
    `${directory.path}/handlers`,
    `${directory.path}/bus`,
  ]);
  const line = await worker.stderr.next() ?? "";
  assert(line.startsWith(`ollie work: ${handler} is not run: other users can change ${handler};`), line);
});

Deno.test("a user who may not open the database of the groups learns whose it is", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.work("g").return();
  await bus.close();
  Deno.chownSync(databasePath(directory.path), 65_533, 65_533);
  const withoutOverride = ["setpriv", "--bounding-set", "-dac_override,-dac_read_search"];
  await using jobs = new Running([...withoutOverride, ...OLLIE, "jobs", directory.path]);
  assert.match(
    await jobs.stderr.next() ?? "",
    /the database in work\/ belongs to the user 65533; run this as that user/,
  );
});
