/** Commands that print the events of a period, the last of each topic, or all, and how they end. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { ollie, OLLIE_IN_SHELL, Running, shell } from "../../../support/ollie.ts";
import { callOllie } from "../../../support/shared_process.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/** Publishes events as a script would, with its own times: one a day from 2026-01-01 on. */
function publishDaily(bus: string, ...events: [topic: string, payload: string][]): void {
  Deno.mkdirSync(`${bus}/events`, { recursive: true });
  for (const [i, [topic, payload]] of events.entries()) {
    Deno.writeTextFileSync(`${bus}/events/2026-01-0${i + 1}T00:00:00,000000000+00:00_${topic}`, payload);
  }
}

const COLORS: [string, string][] = [["color", "red\n"], ["number", "one\n"], ["color", "blue\n"], ["color", "green\n"]];

Deno.test("sub prints the events that its options select, and exits", async () => {
  using directory = temporaryDirectory();
  publishDaily(directory.path, ...COLORS);
  const printed: [args: string[], stdout: string][] = [
    [["--all"], "red\none\nblue\ngreen\n"],
    [["--all", "-e", "number"], "one\n"],
    [["--all", "-c", "2"], "red\none\n"],
    [["--all", "-e", "missing"], ""],
    [["--latest"], "one\ngreen\n"],
    [["--last", "2"], "blue\ngreen\n"],
    [["--last", "2", "-e", "number"], "one\n"],
    [["--since", "2026-01-03T00:00Z"], "blue\ngreen\n"],
    [["--until", "2026-01-03T00:00Z"], "red\none\n"],
    [["--since", "2026-01-02T00:00Z", "--until", "2026-01-04T00:00Z"], "one\nblue\n"],
    [["--since", "1m"], ""],
  ];
  for (const [args, expected] of printed) {
    const { code, stdout, stderr } = await callOllie(["sub", ...args, directory.path]);
    assert.deepEqual([code, stdout, stderr], [0, expected, ""], args.join(" "));
  }
});

Deno.test("sub --monitor --latest prints the last event of each topic, and then new ones", async () => {
  using directory = temporaryDirectory();
  publishDaily(directory.path, ...COLORS);
  await using sub = await Running.sub("-m", "--latest", directory.path);
  assert.deepEqual(await sub.stdout.take(2), ["one", "green"]);
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("color", "white\n");
  assert.equal(await sub.stdout.next(), "white");
});

Deno.test("sub --until exits at that time", async () => {
  using directory = temporaryDirectory();
  publishDaily(directory.path, ...COLORS);
  const until = new Date(Date.now() + 1000).toISOString();
  const { code, stdout } = await ollie(["sub", "-e", "number", "--until", until, directory.path]);
  assert.deepEqual([code, stdout], [0, "one\n"]);
});

Deno.test("sub --all --cursor prints all events since the last run", async () => {
  using directory = temporaryDirectory();
  publishDaily(directory.path, ...COLORS);
  const args = ["sub", "--all", "--cursor", `${directory.path}/cursor`, directory.path];
  assert.equal((await ollie(args)).stdout, "red\none\nblue\ngreen\n");
  assert.equal((await ollie(args)).stdout, "");
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("color", "white\n");
  const { code, stdout, stderr } = await ollie(args);
  assert.deepEqual([code, stdout, stderr], [0, "white\n", ""]);
});

Deno.test("a cursor that begins with --all --new prints no events until the next run", async () => {
  using directory = temporaryDirectory();
  publishDaily(directory.path, ...COLORS);
  const args = ["sub", "--all", "--new", "--cursor", `${directory.path}/cursor`, directory.path];
  const { code, stdout, stderr } = await ollie(args);
  assert.deepEqual([code, stdout, stderr], [0, "", ""]);
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("color", "white\n");
  assert.equal((await ollie(args)).stdout, "white\n");
});

Deno.test("sub --all exits 1 if an event cannot be read, and prints the others", async () => {
  using directory = temporaryDirectory();
  publishDaily(directory.path, ...COLORS);
  Deno.symlinkSync("/nowhere", `${directory.path}/events/2026-01-01T12:00:00,000000000+00:00_link`);
  const { code, stdout, stderr } = await ollie(["sub", "--all", directory.path]);
  assert.deepEqual([code, stdout], [1, "red\none\nblue\ngreen\n"]);
  assert.match(stderr, /^ollie sub: cannot read the event ".*_link" in [^\n]*\n$/);
});

Deno.test("a missing directory is an error if only stored events are printed", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/missing`;
  const message =
    `cannot read the events in ${path}: there is no bus; check the path, or publish an event to create one\n`;
  for (const args of [["sub", "--all"], ["sub", "--latest"], ["events"]]) {
    const { code, stdout, stderr } = await callOllie([...args, path]);
    assert.deepEqual([code, stdout, stderr], [1, "", `ollie ${args[0]}: ${message}`]);
  }
});

Deno.test("events prints the stored events", async () => {
  using directory = temporaryDirectory();
  publishDaily(directory.path, ...COLORS);
  const { code, stdout, stderr } = await ollie(["events", directory.path]);
  assert.deepEqual([code, stdout, stderr], [0, "red\none\nblue\ngreen\n", ""]);
  assert.equal(
    (await ollie(["events", "--latest", "-f", "{topic}={payload}", directory.path])).stdout,
    "number=one\ncolor=green\n",
  );
});

Deno.test("a template prints each event on a line, and with --null ends each with NUL", async () => {
  using directory = temporaryDirectory();
  publishDaily(directory.path, ["color", "red\n"], ["color", "blue"]);
  const print = async (...args: string[]) => (await callOllie(["events", ...args, directory.path])).stdout;
  assert.equal(
    await print("-f", "{time} {payload}"),
    "2026-01-01T00:00:00.000000000Z red\n2026-01-02T00:00:00.000000000Z blue\n",
  );
  assert.equal(await print("-f", "{payload},\\n"), "red,\nblue,\n");
  assert.equal(await print("-0", "-f", "{payload}"), "red\0blue\0");
});

Deno.test("sub --ready-fd writes a line and closes the descriptor once no event can be missed", async () => {
  using directory = temporaryDirectory();
  const { stdout, stderr } = await shell(
    `mkfifo ready
       ${OLLIE_IN_SHELL} sub -n --ready-fd 7 ./bus 7> ready > printed &
       cat ready
       ollie pub -d red ./bus
       wait $!
       cat printed`,
    { cwd: directory.path },
  );
  assert.deepEqual([stdout, stderr], ["ready\nred", "ollie sub: there is no bus at ./bus yet: waiting for one\n"]);
});

Deno.test("sub --ready-fd refuses a descriptor that is not open", async () => {
  using directory = temporaryDirectory();
  const message = "ollie sub: --ready-fd takes the number of an open file descriptor from 3 on";
  for (const descriptor of ["1", "99999", "x", "-1"]) {
    const { code, stderr } = await ollie(["sub", "-n", `--ready-fd=${descriptor}`, directory.path]);
    assert.equal(code, 2);
    assert(stderr.startsWith(message), stderr);
  }
  // Deno has opened these for itself.
  const { stderr } = await shell("for n in 3 4 6; do ollie sub -n --ready-fd $n ./bus 3>&- 4>&- 6>&-; done", {
    cwd: directory.path,
  });
  assert.equal(stderr.split(message).length, 4, stderr);
});
