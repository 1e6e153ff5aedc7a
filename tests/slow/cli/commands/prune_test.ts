/** `ollie prune`: which events it removes, and what it reports. */
import { listNames, make, nameAt } from "../../../backends/directory/bus_files.ts";
import { AS_OTHERS, ollie } from "../../../support/ollie.ts";
import { callOllie } from "../../../support/shared_process.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import assert from "node:assert/strict";

const names = Array.from({ length: 10 }, (_, i) => nameAt(i));

Deno.test("ollie prune prints one line with what it has removed, or would remove", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  make(path, [...names, "2999-01-01T00:00:00,000000000+00:00_n"], "12345");
  const run = async (...args: string[]) => {
    const { code, stdout, stderr } = await callOllie(["prune", ...args, path]);
    assert.deepEqual([code, stderr], [0, ""]);
    return stdout;
  };
  const ahead = "; 1 event dated in the future stays";
  assert.equal(await run("--keep", "7", "--dry-run"), `would remove 3 events (786 bytes)${ahead}\n`);
  assert.equal(listNames(path).length, 11);
  assert.equal(await run("--keep", "7"), `removed 3 events (786 bytes)${ahead}\n`);
  assert.equal(await run("--max-bytes", "1572"), `removed 1 event (262 bytes)${ahead}\n`);
  Deno.mkdirSync(`${path}/tmp`, { recursive: true });
  Deno.writeTextFileSync(`${path}/tmp/x`, "");
  Deno.utimeSync(`${path}/tmp/x`, 0, 0);
  assert.equal(await run("--older-than", "3650d"), `removed 0 events (0 bytes), and 1 file left in tmp/${ahead}\n`);
  assert.equal(
    await run("--older-than", "1s", "--keep", "2"),
    `removed 6 events (1572 bytes)${ahead}\n`,
  );
});

Deno.test("ollie prune --older-than counts the older events that stay because they arrived later", async () => {
  using directory = temporaryDirectory();
  const stdin = ["a", "a", "b"].map((topic, at) =>
    `{"time":"2020-01-0${at + 1}T00:00:00Z","topic":"${topic}","payload":""}\n`
  );
  for (const address of [`${directory.path}/bus`, `sqlite:${directory.path}/bus.db`]) {
    await ollie(["pub", "--json", address], { stdin: `${stdin.join("")}{"topic":"a","payload":""}\n` });
    const prune = async (...args: string[]) => (await ollie(["prune", "--older-than", "30d", ...args, address])).stdout;
    const kept = "with an older date that arrived later";
    assert.equal(await prune("--dry-run"), `would remove 0 events (0 bytes); 3 events ${kept} stay\n`);
    assert.equal(await prune("-e", "b"), `removed 0 events (0 bytes); 1 event ${kept} stays\n`);
    assert.match(await prune("--keep", "3"), new RegExp(`^removed 1 event .*; 2 events ${kept} stay\n`));
  }
});

Deno.test("ollie prune --keep-latest keeps the last event of each topic", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const events = ["a", "b", "a", "c"].map((topic, i) => nameAt(i, topic));
  make(path, events);
  assert.equal((await ollie(["prune", "--keep", "1", "--keep-latest", path])).stdout, "removed 1 event (294 bytes)\n");
  assert.deepEqual(listNames(path), events.slice(1));
});

Deno.test("ollie prune counts and removes only matching events when it has -e", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const events = ["c", "a", "b", "a", "c"].map((topic, i) => nameAt(i, topic));
  make(path, events, "");
  assert.equal(
    (await ollie(["prune", "-e", "a", "-e", "b", "--keep", "1", path])).stdout,
    "removed 2 events (514 bytes)\n",
  );
  assert.deepEqual(listNames(path), events.toSpliced(1, 2));
});

Deno.test("ollie prune refuses impossible limits and creates nothing", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const mistakes: [code: number, args: string[], message: string][] = [
    [2, ["prune", "-e", "a", path], "ollie prune: give a limit: --older-than, --keep or --max-bytes"],
    [2, ["prune", "--keep", "1"], "ollie prune: name the bus: ollie prune BUS"],
    [2, ["prune", "--keep", "0", path], "--keep 0 would remove all events; name the topics to erase"],
    [2, ["prune", "--older-than", "soon", path], "--older-than takes a duration"],
    [2, ["prune", "--older-than", "30", path], "--older-than takes a duration with its unit, such as 12h, 7d or 365d"],
    [2, ["prune", "--max-bytes", "much", path], "--max-bytes takes a number of bytes"],
    [2, ["prune", "--keep", "1", "mem:"], "ollie prune: cannot prune mem:: it is not a directory"],
    [
      2,
      ["prune", "--keep", "1", "unix:/run/ollie"],
      "ollie prune: cannot prune unix:/run/ollie: it is not a directory",
    ],
    [
      1,
      ["prune", "--keep", "1", path],
      `ollie prune: cannot prune ${path}: it is not a bus, since it has no events/\n`,
    ],
    [1, ["prune", "--keep", "1", `${path}/x`], `ollie prune: cannot prune ${path}/x: there is no such directory\n`],
    [
      2,
      ["hub", "--retention", "keep=1"],
      "ollie hub: --retention needs a directory, a SQLite bus, NATS or Redis, not mem:",
    ],
    [
      2,
      ["serve9p", "-l", "tcp:0", "--retention", "keep=1", "ws://x"],
      "--retention needs a directory, a SQLite bus, NATS or Redis, not ws://x",
    ],
    [2, ["hub", "--retention", "", path], "--retention takes limits such as older-than=7d,keep=100000,max-bytes=1G"],
    [2, ["hub", "--retention", "keep=1,keep=2", path], "--retention takes limits such as"],
    [2, ["hub", "--retention", "keep", path], "--retention takes limits such as"],
    [2, ["hub", "--retention", "keep-latest", path], "--retention keep-latest removes nothing: add a limit"],
    [2, ["hub", "--retention", "keep=1,keep-latest,keep-latest", path], "--retention takes limits such as"],
    [2, ["hub", "--retain", "keep=1", path], "unknown option --retain; write --retention RULE"],
    [2, ["hub", "--retention", "topic=a", path], "--retention topic=a removes nothing: add a limit"],
    [2, ["hub", "--retention", "topic=a,b,keep=1", path], "write a comma in one as \\,"],
    [2, ["hub", "--retention", "topic=a/#,keep=1", path], "# is not a wildcard"],
    [2, ["hub", "--retention", "topic=,keep=1", path], 'the filter "" is empty'],
    [
      2,
      ["hub", "--retention", "keep=1", "--retention", "topic=a,keep=2", path],
      'cannot use the rule for "a": earlier rules match all of its events',
    ],
    [2, ["prune", "--keep-per-topic", "1", "--keep", "9", path], "mixes a limit per topic with keep or max-bytes"],
    [
      2,
      ["hub", "--retention", "keep-per-topic=1,max-bytes=20M", path],
      "mixes a limit per topic with keep or max-bytes",
    ],
    [2, ["prune", "--keep-latest", path], "ollie prune: give a limit: --older-than, --keep or --max-bytes"],
    [2, ["hub", "--retention", "older-than=x", path], "--retention older-than takes a duration"],
  ];
  await Promise.all(mistakes.map(async ([code, args, message]) => {
    const ended = await callOllie(args);
    assert.deepEqual([ended.code, ended.stdout], [code, ""], args.join(" "));
    assert(ended.stderr.includes(message), `${ended.stderr} is not ${message}`);
    assert.match(ended.stderr, /^[^\n]+\n$/, "one line");
  }));
  assert.deepEqual([...Deno.readDirSync(path)], []);
});

Deno.test("ollie prune --dry-run works in a directory that it may only read, and a real run fails", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  make(path, names);
  Deno.chmodSync(`${path}/events`, 0o555);
  Deno.chmodSync(path, 0o555);
  const dry = await ollie(["prune", "--dry-run", "--keep", "4", path], { under: AS_OTHERS });
  assert.deepEqual([dry.code, dry.stdout], [0, `would remove 6 events (${6 * (names[0].length + 257)} bytes)\n`]);
  const wet = await ollie(["prune", "--keep", "4", path], { under: AS_OTHERS });
  assert.deepEqual([wet.code, wet.stderr], [1, `ollie prune: cannot prune ${path}: permission denied\n`]);
  // An event that cannot be removed is not recorded as removed.
  Deno.chmodSync(path, 0o755);
  const half = await ollie(["prune", "--keep", "4", path], { under: AS_OTHERS });
  assert.deepEqual([half.code, half.stderr], [1, `ollie prune: cannot prune ${path}: permission denied\n`]);
  assert.deepEqual(JSON.parse((await ollie(["stat", "--json", path])).stdout).pruned, undefined);
  assert.deepEqual(listNames(path), names);
  Deno.chmodSync(`${path}/events`, 0o755);
});

Deno.test("ollie prune keeps an event of pub --retain, and events --retained prints it", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await callOllie(["pub", "-r", "-d", "keep", path, "lamp"]);
  make(path, names, "");
  const { stdout } = await callOllie(["prune", "--older-than", "1ms", "--max-bytes", "300", path]);
  assert.equal(stdout, "removed 10 events (2570 bytes); 1 event published with --retain stays\n");
  assert.equal((await callOllie(["events", "--retained", "-f", "text", path])).stdout, "lamp keep\n");
});
