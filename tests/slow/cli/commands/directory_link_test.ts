/** `ollie link` between two directories. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { listNames, readPayloads } from "../../../backends/directory/bus_files.ts";
import { until } from "../../../support/deadline.ts";
import { end, ollie, Running } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

Deno.test("a link with a cursor copies all stored events first, and later those since its last run", async () => {
  using directory = temporaryDirectory();
  const [a, b] = ["a", "b"].map((name) => `${directory.path}/${name}`);
  await using bus = new DirectoryBus(a);
  const all: string[] = [];
  for (let run = 0; run < 3; run++) {
    for (let i = 0; i < 20; i++) {
      all.push(`${run}.${i}`);
      await bus.publish("n", `${run}.${i}`);
    }
    await using link = await Running.link("--cursor", `${directory.path}/cursor`, a, b);
    await until("all so far", () => listNames(b).length >= all.length);
    assert.deepEqual(await end(link), []);
    assert.deepEqual(readPayloads(b), all);
  }
  // Another process cannot use the cursor.
  await using link = await Running.link("--cursor", `${directory.path}/cursor`, a, b);
  const { code, stderr } = await ollie(["link", "--cursor", `${directory.path}/cursor`, a, b]);
  assert.deepEqual([code, stderr.includes("another process is using it")], [1, true]);
  link.signal("SIGINT");
  assert.equal((await link.status).signal, "SIGINT");
});

Deno.test("a link refuses a wrong command line and suggests a right one", async () => {
  using directory = temporaryDirectory();
  const [a, b] = ["a", "b"].map((name) => `${directory.path}/${name}`);
  const mistakes: [args: string[], message: string][] = [
    [[], "name two buses: FROM TO"],
    [[a], "name two buses: FROM TO"],
    [[a, b, "c"], 'unexpected argument "c"'],
    [[a, a], `cannot link ${a} to itself`],
    [["mem:", b], "cannot use mem: here: it is a bus within one process"],
    [[a, "mem:"], "cannot use mem: here: it is a bus within one process"],
    [["-e", "a..b", a, b], 'the filter "a..b" has an empty segment'],
    [["--cursor", "", a, b], "--cursor needs the name of a file"],
    [["--stream", "X", a, b], `--stream needs nats://HOST:PORT/PREFIX, not ${a} and ${b}`],
    [
      ["--from-creds", "X", "nats://h/p", b],
      `--from-creds needs two buses of the same kind: for nats://h/p and ${b}, use --nats-creds`,
    ],
  ];
  await Promise.all(mistakes.map(async ([args, message]) => {
    const { code, stdout, stderr } = await ollie(["link", ...args]);
    assert.deepEqual([code, stdout], [2, ""], args.join(" "));
    assert(stderr.startsWith(`ollie link: ${message}`), stderr);
    assert.match(stderr, /^[^\n]+\n$/, "one line");
  }));
  assert.deepEqual([...Deno.readDirSync(directory.path)], [], "nothing was made");
  const { code, stderr } = await ollie(["link", a, `unix:${directory.path}/missing`]);
  assert.equal(code, 1);
  assert.match(stderr, /^ollie link: [^\n]*missing[^\n]*\n$/);
});
