/** `ollie sub` in pipelines, with real timeouts, and with a cursor across several runs. */
import assert from "node:assert/strict";
import { ollie, Running, shell } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { COLORS, createBus } from "../../../cli/commands/colors.ts";

Deno.test("ollie sub exits with 124 after its timeout, and has printed the events until then", async () => {
  using directory = temporaryDirectory();
  await createBus(directory.path, COLORS);
  // Double the timeout until this machine has had time to start ollie.
  for (let milliseconds = 300, printed = ""; printed !== "red\ngreen\n"; milliseconds *= 2) {
    const { code, stdout, stderr } = await ollie(["sub", "-me", "color", "-W", `${milliseconds}ms`, directory.path]);
    assert.deepEqual([code, stderr], [124, ""]);
    assert(["", "red\n", "red\ngreen\n"].includes(stdout), stdout);
    printed = stdout;
  }
  assert.equal((await ollie(["sub", "-n", "-W", ".1", directory.path])).code, 124);
  assert.equal((await ollie(["sub", "-c", "2", "-W", "1h", directory.path])).code, 0);
});

Deno.test("ollie sub exits after its timeout even if its output is not read", async () => {
  using directory = temporaryDirectory();
  await createBus(directory.path, Array.from({ length: 10 }, () => ["n", "x".repeat(100_000)]));
  // Without a cursor, the status would depend on whether it has read an event by then.
  const { stdout } = await shell(
    `mkfifo pipe; exec 3<>pipe; ollie sub -m -W 300ms --cursor cursor "$BUS" >&3; echo "status $?"`,
    { env: { BUS: directory.path }, cwd: directory.path },
  );
  assert.equal(stdout, "status 124\n");
});

Deno.test("ollie sub exits without a message when its reader leaves", async () => {
  using directory = temporaryDirectory();
  await createBus(directory.path, Array.from({ length: 3000 }, (_, i) => ["n", `${i} ${"x".repeat(100)}\n`]));
  const { stdout, stderr } = await shell(`ollie sub -m "$BUS" | head -1; echo "\${PIPESTATUS[0]}"`, {
    env: { BUS: directory.path },
  });
  assert.deepEqual([stdout, stderr], [`0 ${"x".repeat(100)}\n0\n`, ""]);
});

Deno.test("ollie sub exits with 1 after an unreadable event, also after its timeout or when its reader leaves", async () => {
  using directory = temporaryDirectory();
  await createBus(directory.path, COLORS.slice(0, 1));
  Deno.symlinkSync("/proc/self/mem", `${directory.path}/events/2001-01-01T00:00:00,000000000+00:00_n`);
  const options = { env: { BUS: directory.path }, cwd: directory.path };
  const [late, stuck, closed] = await Promise.all([
    ollie(["sub", "-m", "-W", "3s", directory.path]),
    // A full pipe: ollie cannot write its output when the time is up.
    shell(
      `mkfifo full; exec 3<>full; head -c 65536 /dev/zero >&3; ollie sub -m -W 3s "$BUS" >&3; echo "status $?"`,
      options,
    ),
    // A pipe whose only reader has left.
    shell(`mkfifo lost; exec 3<>lost 4>lost 3>&-; ollie sub -m "$BUS" >&4; echo "status $?"`, options),
  ]);
  assert.deepEqual([late.code, late.stdout], [1, "red\n"]);
  assert.deepEqual([stuck.stdout, closed.stdout], ["status 1\n", "status 1\n"]);
  for (const { stderr } of [late, closed]) {
    assert.match(stderr, /^ollie sub: cannot read the event "2001-.*_n" in .*\n$/);
  }
  assert.match(stuck.stderr, /^ollie sub: cannot read the event "2001-.*_n" in .*\nollie sub: cannot print all .*\n$/);
});

Deno.test("ollie sub fails if its timeout drops events that it has read, and no cursor keeps them", async () => {
  using directory = temporaryDirectory();
  await createBus(`${directory.path}/bus`, COLORS);
  const subscribe = (pipe: string, rest: string) =>
    shell(`mkfifo ${pipe}; exec 3<>${pipe}; head -c 65536 /dev/zero >&3; ollie sub -m -W 3s bus >&3 ${rest}`, {
      cwd: directory.path,
    });
  const [plain, durable, muted] = await Promise.all([
    subscribe("a", ""),
    subscribe("b", "--cursor cursor"),
    subscribe("c", "2>&3"),
  ]);
  assert.match(plain.stderr, /^ollie sub: cannot print all events before the timeout: .*\n$/);
  assert.deepEqual([plain.code, muted.code, durable.code, durable.stderr], [1, 1, 124, ""]);
});

Deno.test("a cursor that begins with --new or --after misses no event from then on", async () => {
  using directory = temporaryDirectory();
  const { bus, ids } = await createBus(directory.path, COLORS);
  {
    await using none = await Running.sub("-m", "-n", "--cursor", `${directory.path}/new`, directory.path);
    none.signal("SIGTERM");
    assert.deepEqual(await none.stdout.rest(), []);
  }
  await bus.publish("color", "white");
  const next = await ollie(["sub", "-n", "--cursor", `${directory.path}/new`, directory.path]);
  assert.equal(next.stdout, "white");
  const after = ["sub", "--cursor", `${directory.path}/after`, "--after", ids[1], directory.path];
  assert.equal((await ollie(after)).stdout, "blue\n");
  assert.equal((await ollie(after)).stdout, "green");
});

Deno.test("a cursor finds late events across a restart, however late they are", async () => {
  using directory = temporaryDirectory();
  const bus = directory.path;
  const at = (second: string) => `2026-05-03T03:09:${second},000000000+00:00_n`;
  const moveEvent = (name: string) => {
    Deno.writeTextFileSync(`${bus}/moving`, `${name}\n`);
    Deno.renameSync(`${bus}/moving`, `${bus}/events/${name}`);
  };
  Deno.mkdirSync(`${bus}/events`);
  for (const second of ["10", "20", "30"]) moveEvent(at(second));
  const args = ["sub", "--cursor", `${bus}/cursor`, bus];
  assert.equal(
    (await ollie([...args, "-c", "3"])).stdout,
    ["10", "20", "30"].map((second) => `${at(second)}\n`).join(""),
  );
  moveEvent(at("18"));
  moveEvent(at("09"));
  moveEvent(at("40"));
  const late = ["09", "18", "40"].map((second) => `${at(second)}\n`).join("");
  assert.equal((await ollie([...args, "-c", "3"])).stdout, late);
  assert.equal((await ollie([...args, "-W", "300ms"])).stdout, "");
});

Deno.test("a cursor that begins with --new finds late events, and no older ones", async () => {
  using directory = temporaryDirectory();
  const bus = directory.path;
  const now = Date.now();
  const name = (seconds: number) => `${new Date(now + seconds * 1000).toISOString().slice(0, 19)},000000000+00:00_n`;
  const moveEvent = (seconds: number) => {
    Deno.mkdirSync(`${bus}/events`, { recursive: true });
    Deno.writeTextFileSync(`${bus}/moving`, `${seconds}\n`);
    Deno.renameSync(`${bus}/moving`, `${bus}/events/${name(seconds)}`);
  };
  // The last event is from a clock that is a year ahead.
  for (const seconds of [-4000, -30, -10, 31_536_000]) moveEvent(seconds);
  const args = ["-n", "--cursor", `${bus}/cursor`, bus];
  {
    await using first = await Running.sub("-m", ...args);
    first.signal("SIGTERM");
    assert.deepEqual(await first.stdout.rest(), []);
  }
  for (const seconds of [-20, -5000, 0]) moveEvent(seconds);
  assert.equal((await ollie(["sub", "-c", "3", ...args])).stdout, "-5000\n-20\n0\n");
  for (const seconds of [-25, 1]) moveEvent(seconds);
  assert.equal((await ollie(["sub", "-c", "2", ...args])).stdout, "-25\n1\n");
  assert.equal((await ollie(["sub", "-W", "300ms", ...args])).stdout, "");
});
