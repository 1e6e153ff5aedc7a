/** A directory that a backup has changed: it has dropped the empty directories, or replaced the colons in names. */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { runSql } from "../../backends/sqlite/database.ts";
import { succeed } from "../../support/ollie.ts";
import { callOllie } from "../../support/shared_process.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { examine } from "./examine.ts";

/** Runs a command line that must succeed without a warning, and returns its output. */
async function run(cwd: string, line: string): Promise<string> {
  const { code, stdout, stderr } = await callOllie(line.split(" "), { cwd });
  assert.equal(code, 0, `${line}: ${stderr}`);
  assert.doesNotMatch(stderr, /no bus/);
  return stdout;
}

function removeEmptyDirectories(path: string): void {
  for (const { name, isDirectory } of Deno.readDirSync(path)) {
    if (isDirectory) removeEmptyDirectories(`${path}/${name}`);
  }
  if ([...Deno.readDirSync(path)].length === 0) Deno.removeSync(path);
}

Deno.test("a bus with only a delayed event works after its empty directories were dropped", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await run(path, "pub --in 1h --header a=b -d tea ./bus reminder");
  for (
    const [line, output] of [
      ["later .", /reminder/],
      ["later", /reminder/],
      ["events .", /^$/],
      ["tick .", /^/],
      ["stat .", /^/],
      ["topics .", /^$/],
      ["jobs .", /^$/],
      ["prune --keep 1 .", /^/],
      ["doctor .", /events\/ is missing[^]*schedules are sound/],
    ] as const
  ) {
    removeEmptyDirectories(path);
    assert.match(await run(`${path}/bus`, line), output, line);
  }
});

Deno.test("a bus moves after its empty directories were dropped", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  // A move waits for each process that has opened the bus, so these commands share none.
  await succeed("pub", "--in", "1h", "-d", "tea", `${path}/bus`, "reminder");
  removeEmptyDirectories(path);
  await succeed("move", `${path}/bus`, `sqlite:${path}/bus.db`);
  assert.match(await run(path, "later sqlite:bus.db"), /reminder/);
});

Deno.test("a delayed event is published after the empty directories of its bus were dropped", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await run(path, "pub --in 1h -d tea ./bus reminder");
  runSql(`${path}/bus/work/groups.db`, "UPDATE schedules SET due = due - 3600 * 1000000000").close();
  removeEmptyDirectories(path);
  await run(path, "tick ./bus");
  assert.equal(await run(path, "sub --all ./bus"), "tea\n");
});

Deno.test("a pruned bus is still a bus after its empty directories were dropped", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await run(path, "pub -d red ./bus color");
  await run(path, "prune --keep 0 -e color ./bus");
  for (const part of ["index", "work"]) rmSync(`${path}/bus/${part}`, { recursive: true, force: true });
  removeEmptyDirectories(path);
  assert.equal(await run(path, "events ./bus"), "");
});

Deno.test("doctor counts the files in events/ whose colons were replaced", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  for (const color of ["red", "green", "blue"]) await run(path, `pub -d ${color} . color`);
  const names = Array.from(Deno.readDirSync(`${path}/events`), ({ name }) => name);
  Deno.writeTextFileSync(`${path}/events/.gitkeep`, "");
  assert.equal((await examine(path)).names, undefined);
  for (const name of names.slice(1)) {
    Deno.renameSync(`${path}/events/${name}`, `${path}/events/${name.replaceAll(":", "_")}`);
  }
  const { level, found } = (await examine(path)).names;
  assert.equal(level, "problem");
  assert.match(found, /no subscriber receives them: 2, such as ".*\+00_00_color"$/);
});
