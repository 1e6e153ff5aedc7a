/** `ollie sub`: which events it prints, in which format, and its exit status. */
import assert from "node:assert/strict";
import { needsLinux } from "../../support/linux.ts";
import { ollie, Running, shell } from "../../support/ollie.ts";
import { callOllie } from "../../support/shared_process.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { COLORS, createBus } from "./colors.ts";

Deno.test("ollie sub prints the first stored or live event and exits", async () => {
  using directory = temporaryDirectory();
  const { bus } = await createBus(directory.path, COLORS);
  assert.deepEqual((await ollie(["sub", directory.path])).stdout, "red\n");
  assert.deepEqual((await callOllie(["sub", "-H", "-e", "number", directory.path])).stdout, "one\n");
  await using sub = await Running.sub("-n", directory.path);
  await bus.publish("color", "new\n");
  assert.equal(await sub.stdout.next(), "new");
  assert.equal((await sub.status).code, 0);
});

Deno.test("ollie sub applies filters, counts, formats and terminators", async () => {
  using directory = temporaryDirectory();
  const { ids } = await createBus(directory.path, COLORS);
  const print = async (...args: string[]) => (await callOllie(["sub", ...args, directory.path])).stdout;
  assert.equal(await print("-c", "3"), "red\none\nblue\n");
  assert.equal(await print("-c", "2", "-e", "color"), "red\ngreen\n");
  assert.equal(await print("-c", "3", "-e", "color", "-e", "color.>"), "red\nblue\ngreen\n");
  assert.equal(await print("-c", "4", "-f", "text"), "color red\nnumber one\ncolor.dark blue\ncolor green\n");
  assert.equal(await print("-c", "2", "-0"), "red\n\0one\n\0");
  assert.equal(await print("-c", "2", "-0ftext"), "color red\0number one\0");
  const lines = (await print("-c", "2", "--format=json")).trimEnd().split("\n").map((line) => JSON.parse(line));
  assert.deepEqual(lines.map(({ id, topic, payload }) => [id, topic, payload]), [[ids[0], "color", "red\n"], [
    ids[1],
    "number",
    "one\n",
  ]]);
  assert.match(lines[0].time, /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{9}Z$/);
  assert.equal(await print("-c", "1", "--after", ids[1]), "blue\n");
});

Deno.test("ollie sub ends each event with a newline if its options can select several, except with -f raw", async () => {
  using directory = temporaryDirectory();
  await createBus(directory.path, [["a", "21"], ["a", ""], ["b", "two\nlines\n"], ["a", "5"]]);
  const outputs = {
    "-m -c 4": "21\n\ntwo\nlines\n5\n",
    "--all -e a": "21\n\n5\n",
    "--last 2": "two\nlines\n5\n",
    "--latest": "two\nlines\n5\n",
    "--all -f raw": "21two\nlines\n5",
    "-e a": "21",
    "-m -c 1": "21",
    "--last 1": "5",
    "--latest -e a": "5",
  };
  for (const [options, output] of Object.entries(outputs)) {
    assert.equal((await callOllie(["sub", ...options.split(" "), directory.path])).stdout, output, options);
  }
});

Deno.test("-f text prints an event on one line, also if its payload has several, unless -0 ends it by a NUL", async () => {
  using directory = temporaryDirectory();
  await createBus(directory.path, [["a", "one\nb two\n"], ["a", "last"]]);
  assert.equal((await callOllie(["sub", "-c2", "-ftext", directory.path])).stdout, "a one\\nb two\na last\n");
  assert.equal((await callOllie(["sub", "-c2", "-0ftext", directory.path])).stdout, "a one\nb two\0a last\0");
});

Deno.test("--verbose prints the ids on standard error", async () => {
  using directory = temporaryDirectory();
  const { ids } = await createBus(directory.path, COLORS);
  const { stdout, stderr } = await callOllie(["sub", "-v", "-c2", directory.path]);
  assert.equal(stdout, "red\none\n");
  assert.equal(stderr, `ollie sub: subscribed to ${directory.path}\n${ids[0]}\n${ids[1]}\n`);
});

Deno.test("ollie sub exits with 124 and no error if the timeout comes before a new cursor has begun", async () => {
  using directory = temporaryDirectory();
  await createBus(directory.path, COLORS);
  const args = ["sub", "-n", "--cursor", `${directory.path}/cursor`, "-W", "0", directory.path];
  const { code, stdout, stderr } = await ollie(args);
  assert.deepEqual([code, stdout, stderr], [124, "", ""]);
});

Deno.test("an interrupted ollie sub exits with 130", async () => {
  using directory = temporaryDirectory();
  await using sub = await Running.sub("-m", directory.path);
  sub.signal("SIGINT");
  assert.equal((await sub.status).code, 130);
});

Deno.test("ollie sub prints each live event at once", async () => {
  using directory = temporaryDirectory();
  const { bus } = await createBus(directory.path, []);
  await using sub = await Running.sub("-m", "-f", "text", directory.path);
  for (let i = 0; i < 20; i++) {
    await bus.publish("n", `${i}`);
    assert.equal(await sub.stdout.next(), `n ${i}`);
  }
});

Deno.test(
  needsLinux("noticing a closed pipe", "ollie sub exits when its reader leaves while it waits for an event"),
  async () => {
    using directory = temporaryDirectory();
    await createBus(directory.path, [["n", "1\n"]]);
    const { stdout, stderr } = await shell(`ollie sub -m "$BUS" | head -1; echo "\${PIPESTATUS[0]}"`, {
      env: { BUS: directory.path },
    });
    assert.deepEqual([stdout, stderr], ["1\n0\n", ""]);
  },
);

Deno.test(needsLinux("/dev/full", "ollie sub reports that its output is full"), async () => {
  using directory = temporaryDirectory();
  await createBus(directory.path, COLORS);
  const { code, stderr } = await shell(`ollie sub -c 2 "$BUS" > /dev/full`, { env: { BUS: directory.path } });
  assert.deepEqual([code, stderr], [1, "ollie sub: cannot write to standard output: no space left on device\n"]);
});

Deno.test(needsLinux("/dev/full", "a cursor stays before an event that ollie sub could not print"), async () => {
  using directory = temporaryDirectory();
  await createBus(directory.path, COLORS);
  const sub = 'ollie sub --cursor "$BUS/cursor" "$BUS"';
  const { stdout } = await shell(`${sub} > /dev/full; ${sub}`, { env: { BUS: directory.path } });
  assert.equal(stdout, "red\n");
});

Deno.test("ollie sub reports an unreadable event, prints the next one, and exits with status 1", async () => {
  using directory = temporaryDirectory();
  await createBus(directory.path, COLORS.slice(0, 1));
  Deno.symlinkSync("/nowhere", `${directory.path}/events/2001-01-01T00:00:00,000000000+00:00_n`);
  const { code, stdout, stderr } = await callOllie(["sub", directory.path]);
  assert.deepEqual([code, stdout], [1, "red\n"]);
  assert.match(stderr, /^ollie sub: cannot read the event "2001-.*_n" in .*\n$/);
});

Deno.test("a cursor resumes where the last run ended", async () => {
  using directory = temporaryDirectory();
  const { bus } = await createBus(directory.path, COLORS);
  const cursor = `${directory.path}/cursor`;
  const next = async (...args: string[]) => await ollie(["sub", "--cursor", cursor, ...args, directory.path]);
  assert.equal((await next()).stdout, "red\n");
  assert.equal((await next("-c2")).stdout, "one\nblue\n");
  assert.equal((await next()).stdout, "green");
  const nothing = await ollie(["sub", "-m", "--cursor", cursor, "-W", "200ms", directory.path]);
  assert.deepEqual([nothing.code, nothing.stdout], [124, ""]);
  await bus.publish("color", "white");
  assert.equal((await next()).stdout, "white");
});

Deno.test("ollie sub refuses a filter that its cursor has not had, unless --widen-cursor goes on from there", async () => {
  using directory = temporaryDirectory();
  const { bus } = await createBus(directory.path, COLORS);
  const cursor = `${directory.path}/cursor`;
  const read = (...args: string[]) => callOllie(["sub", "--all", "--cursor", cursor, ...args, directory.path]);
  assert.equal((await read("-e", "color")).stdout, "red\ngreen\n");
  await bus.publish("number", "two");
  const { code, stdout, stderr } = await read("-e", "number");
  assert.deepEqual([code, stdout], [1, ""]);
  assert.match(stderr, /cursor with the filter "number": .* a cursor of its own, or .* --widen-cursor/);
  assert.equal((await read("-e", "number", "--widen-cursor")).stdout, "two\n");
  assert.equal((await callOllie(["sub", "--widen-cursor", directory.path])).code, 2);
});

Deno.test("ollie sub reports a damaged cursor and prints nothing", async () => {
  using directory = temporaryDirectory();
  await createBus(directory.path, COLORS);
  const cursor = `${directory.path}/cursor`;
  await ollie(["sub", "--cursor", cursor, directory.path]);
  Deno.writeTextFileSync(cursor, Deno.readTextFileSync(cursor).replace('"number":0', '"number":2'));
  const { code, stdout, stderr } = await ollie(["sub", "--cursor", cursor, directory.path]);
  assert.deepEqual([code, stdout], [1, ""]);
  assert.match(
    stderr,
    /^ollie sub: cannot use the cursor .*: it is damaged: it has no valid position.*\n$/,
  );
});

Deno.test("ollie sub continues when events/ is removed and created again", async () => {
  using directory = temporaryDirectory();
  const { bus } = await createBus(directory.path, COLORS.slice(0, 1));
  await using sub = await Running.sub("-m", directory.path);
  assert.equal(await sub.stdout.next(), "red");
  for (const payload of ["one\n", "two\n"]) {
    Deno.removeSync(`${directory.path}/events`, { recursive: true });
    await bus.publish("n", payload);
    assert.equal(await sub.stdout.next(), payload.trim());
  }
});

Deno.test("ollie sub accepts each wildcard, and a + or # within a segment", async () => {
  using directory = temporaryDirectory();
  await createBus(directory.path, COLORS);
  for (const filter of ["*", "color", "*.a", "a.*.b", "name:*", "name:*.>", "c++.c#"]) {
    assert.equal((await callOllie(["sub", "-W", "0", "-n", "-e", filter, directory.path])).stderr, "", filter);
  }
});

for (const command of ["sub --all -e 'order.*' ./bus", "work -g g -e 'order.*' --drain ./bus -- sh -c 'cat; echo'"]) {
  Deno.test(`ollie ${command} gets the events whose ids have dots`, async () => {
    using directory = temporaryDirectory();
    const topics = ["order.placed:7", "order.placed:8", "order.placed:ann@example.com"];
    await createBus(`${directory.path}/bus`, topics.map((topic) => [topic, "book"]));
    const { code, stdout, stderr } = await shell(`ollie ${command}`, { cwd: directory.path });
    assert.deepEqual([code, stdout], [0, "book\n".repeat(3)], stderr);
  });
}
