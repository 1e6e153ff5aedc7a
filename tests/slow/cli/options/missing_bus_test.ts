/** A bus that does not exist yet: a publisher creates it, and a reader waits for it. */
import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { OLLIE, ollie, Running, startListening } from "../../../support/ollie.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";

Deno.test("ollie sub creates nothing, and reports that the directory is not a bus yet", async () => {
  using directory = temporaryDirectory();
  for (const made of ["", "typo"]) {
    const bus = `${directory.path}/typo/bus`;
    if (made !== "") Deno.mkdirSync(`${directory.path}/${made}/bus`, { recursive: true });
    const there = made === "" ? [] : ["bus"];
    const { code, stdout, stderr } = await ollie(["sub", "-W", "200ms", bus]);
    assert.deepEqual([code, stdout], [124, ""]);
    assert.equal(stderr, `ollie sub: there is no bus at ${bus} yet: waiting for one\n`);
    const found = made === "" ? Deno.readDirSync(directory.path) : Deno.readDirSync(`${directory.path}/typo`);
    assert.deepEqual(Array.from(found, ({ name }) => name), there);
    if (made !== "") assert.deepEqual([...Deno.readDirSync(bus)], []);
  }
});

Deno.test("ollie sub prints every event of a bus that is created while it waits, once and in order", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/not/yet/bus`;
  await using sub = await Running.sub("-m", "-f", "text", path);
  await using late = await Running.sub("-m", "-n", "-e", "n", "-f", "text", path);
  await using bus = new DirectoryBus(path);
  for (let i = 0; i < 100; i++) await bus.publish("n", `${i}`);
  const expected = Array.from({ length: 100 }, (_, i) => `n ${i}`);
  assert.deepEqual(await sub.stdout.take(100), expected);
  assert.deepEqual(await late.stdout.take(100), expected);
  await bus.publish("n", "end");
  assert.equal(await sub.stdout.next(), "n end");
});

Deno.test("ollie sub --cursor resumes on a bus that did not exist when the cursor was created", async () => {
  using directory = temporaryDirectory();
  const args = ["sub", "--cursor", `${directory.path}/cursor`, `${directory.path}/bus`];
  assert.equal((await ollie([...args, "-W", "200ms"])).code, 124);
  await using bus = new DirectoryBus(`${directory.path}/bus`);
  for (const payload of ["1", "2"]) await bus.publish("n", payload);
  assert.equal((await ollie(args)).stdout, "1");
  assert.equal((await ollie(args)).stdout, "2");
});

Deno.test("ollie link creates its target, and waits for its source", async () => {
  using directory = temporaryDirectory();
  const [from, to] = ["from", "to"].map((name) => `${directory.path}/${name}`);
  await using link = new Running([...OLLIE, "link", from, to]);
  assert.deepEqual(await link.stderr.take(2), [
    `ollie link: there is no bus at ${from} yet: waiting for one`,
    `ollie link: copying from ${from} to ${to}`,
  ]);
  assert.deepEqual([exists(from), exists(to)], [false, true]);
  await using sub = await Running.sub("-m", to);
  for (const payload of ["1\n", "2\n"]) {
    assert.equal((await ollie(["pub", from], { stdin: payload })).code, 0);
    assert.equal(await sub.stdout.next(), payload.trim());
  }
});

Deno.test("ollie link refuses two names of one directory, also if it does not exist", async () => {
  using directory = temporaryDirectory();
  const [from, to] = ["./bus", `${directory.path}/bus`];
  const { code, stderr } = await ollie(["link", from, to], { cwd: directory.path });
  assert.deepEqual([code, stderr], [
    1,
    `ollie link: cannot link ${from} to ${to}: they are the same bus; name another bus\n`,
  ]);
});

for (const subcommand of ["hub", "serve9p"] as const) {
  Deno.test(`ollie ${subcommand} creates its bus when it starts`, async () => {
    using directory = temporaryDirectory();
    const bus = `${directory.path}/made/here`;
    const listen = subcommand === "hub" ? "127.0.0.1:0" : `unix:${directory.path}/s`;
    const { running } = await startListening(subcommand, ["--listen", listen, bus]);
    await using _ = running;
    assert(exists(`${bus}/events`));
  });
}

Deno.test("ollie sub needs no permission to write if the directory does not exist", async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/missing`;
  const source = fileURLToPath(new URL("../../../../", import.meta.url));
  await using sub = new Running([
    ...[Deno.execPath(), "run", "--quiet", "--no-prompt", "--no-check", `--allow-read=${source}lib,${bus}`],
    ...[`${source}cli.ts`, "sub", bus],
  ]);
  assert.equal(await sub.stderr.next(), `ollie sub: there is no bus at ${bus} yet: waiting for one`);
  assert.equal((await ollie(["pub", "-d", "red\n", bus])).code, 0);
  assert.equal(await sub.stdout.next(), "red");
  assert.equal((await sub.status).code, 0);
});
