/** Delayed events, from `ollie pub --in` to `ollie sub`, with and without a running process. */
import assert from "node:assert/strict";
import { listNames } from "../../../backends/directory/bus_files.ts";
import { until } from "../../../support/deadline.ts";
import { ollie, Running, startListening } from "../../../support/ollie.ts";
import { callOllie } from "../../../support/shared_process.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

Deno.test("a subscriber publishes an event when it is due", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using subscriber = await Running.sub("-m", "-f", "{time} {payload}", path);
  const { code, stdout } = await ollie(["pub", "-v", "--in", "1500ms", "-d", "tea", path, "reminder"]);
  assert.equal(code, 0);
  const due = stdout.slice(0, 19);
  const [time, payload] = (await subscriber.stdout.next())?.split(" ") ?? [];
  assert.equal(payload, "tea");
  assert(time >= due);
  assert.equal((await ollie(["later", path])).stdout, "");
});

Deno.test("ollie tick publishes an event that is due, with its headers, when no other ollie runs", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const delayed = await ollie(["pub", "--in", "300ms", "--header", "number=1", "-d", "1", path, "n"]);
  assert.deepEqual([delayed.code, delayed.stderr], [0, ""]);
  const due = Date.now() + 300;
  const id = (await ollie(["pub", "-v", "--at", "2999-12-24T18:00Z", "-d", "2", path, "n"])).stdout.trimEnd();
  assert.deepEqual(listNames(path), []);
  await until("the time", () => Date.now() > due);
  const { code, stdout } = await ollie(["tick", "-v", path]);
  assert.equal(code, 0);
  assert.deepEqual(listNames(path), [stdout.trimEnd()]);
  assert.equal((await ollie(["events", "-f", "{payload} {headers.number}", path])).stdout, "1 1\n");
  assert.deepEqual((await ollie(["tick", "-v", path])).stdout, "");
  assert.deepEqual(
    JSON.parse((await ollie(["later", "--json", path])).stdout),
    { id, time: "2999-12-24T18:00:00.000000000Z", topic: "n", size: 1 },
  );
});

Deno.test("ollie pub --cron stores the zone of its user, and adds an event once", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const publish = (trace: string) => {
    const env = { TZ: "Asia/Tokyo", TRACEPARENT: `00-${trace.repeat(32)}-${trace.repeat(16)}-01` };
    return ollie(["pub", "-v", "--cron", "0 3 1 1 *", "-d", "1", path, "n"], { env });
  };
  const [one, other] = await Promise.all([publish("1"), publish("2")]);
  assert.deepEqual([one.code, other.code, other.stdout], [0, 0, one.stdout]);
  const { time, ...event } = JSON.parse((await ollie(["later", "--json", path])).stdout);
  assert.deepEqual(event, { id: one.stdout.trimEnd(), topic: "n", size: 1, cron: "0 3 1 1 *", tz: "Asia/Tokyo" });
  assert.match(time, /-12-31T18:00:00/);
});

Deno.test("a cancelled event is not published", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const id = (await callOllie(["pub", "-v", "--at", "2999-12-24T18:00", "--header", "a=b", "-d", "1", path])).stdout
    .trimEnd();
  assert.deepEqual((await callOllie(["later", "cancel", "--topic", "other", path, id])).code, 1);
  assert.deepEqual((await callOllie(["later", "cancel", path, id])).code, 0);
  assert.equal((await callOllie(["later", path])).stdout, "");
  const { code, stderr } = await callOllie(["later", "cancel", path, id, "../../events"]);
  assert.equal(code, 1);
  assert.match(
    stderr,
    /cannot cancel 2999-.*: no such delayed event is pending.*\n.*cannot cancel \.\.\/\.\.\/events: no such/,
  );
});

Deno.test("a 9P server publishes an event that is due while no client reads", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const { running } = await startListening("serve9p", ["--listen", `unix:${path}/9p`, path]);
  await using _server = running;
  const { stdout } = await ollie(["pub", "-v", "--in", "10ms", "-d", "1", `unix:${path}/9p`, "n"]);
  assert.match(stdout, /_n\n$/);
  await until("the event", () => listNames(path).length === 1);
});

Deno.test("ollie pub --in refuses an event that cannot be delayed", async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/none`;
  const mistakes: [args: string[], message: string][] = [
    [["pub", "--in", "soon", bus], '--in takes a duration such as 500ms, 5s, 2m or 1h30m, not "soon"'],
    [["pub", "--at", "18", bus], '--at takes a time such as 18:00, 2099-12-24T18:00 or 10m (from now), not "18"'],
    [["pub", "--at", "2999-12-24", "--in", "1h", bus], "--in and --at do not go together"],
    [["pub", "--json", "--in", "1h", bus], '--in does not go with --json: each line can have its "due"'],
    [["pub", "--cron", "0 0 30 2 *", bus], '"0 0 30 2 *" never occurs'],
    [["pub", "--cron", "0", "3", "*", "*", "*", bus], "put the expression in quotes"],
    [["pub", "--tz", "UTC", bus], "--tz needs --cron"],
    [["later", "cancel", bus], "name the events to cancel: cancel BUS ID..."],
    [["later", bus, "1"], 'unexpected argument "1"'],
    [
      ["later", "unix:/run/ollie"],
      "it is not a directory, a SQLite bus, a hub, or NATS; name one of these",
    ],
    [["tick", "unix:/run/ollie"], "it is not a directory or a SQLite bus; a hub, a 9P server and NATS publish"],
  ];
  for (const [args, message] of mistakes) {
    const { code, stderr } = await callOllie(args);
    assert.equal(code, 2, stderr);
    assert(stderr.includes(message), stderr);
  }
  assert.deepEqual([...Deno.readDirSync(directory.path)], []);
});

Deno.test("a hub accepts a recurring event, and publishes it", async () => {
  using directory = temporaryDirectory();
  const { running, address } = await startListening("hub", ["--listen", "0", directory.path]);
  await using _hub = running;
  const { code, stderr } = await ollie(["pub", "--cron", "* * * * * *", "-d", "1", address, "n"]);
  assert.deepEqual([code, stderr], [0, ""]);
  await until("the event", () => listNames(directory.path).length > 0);
});
