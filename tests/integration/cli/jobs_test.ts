/** `ollie jobs` in a terminal, and on a bus that keeps no output. */
import assert from "node:assert/strict";
import { DirectoryBus, openRawBus } from "../../../lib/backends/mod.ts";
import { NatsBus } from "../../../lib/backends/nats/nats_bus.ts";
import { MAX_GROUP_FILTERS } from "../../../lib/core/work/group_filters.ts";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { jobs, threeJobs } from "../../cli/commands/three_jobs.ts";
import { OLLIE, ollie, OLLIE_IN_SHELL, Running } from "../../support/ollie.ts";
import { takeJob } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { NatsServer } from "../backends/nats/nats_server.ts";

Deno.test("ollie jobs --watch updates the table when jobs are added", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const [id] = await threeJobs(bus);
  await using terminal = new Running(["script", "-qec", `${OLLIE_IN_SHELL} jobs -w ${directory.path}`, "/dev/null"]);
  const deadJobs = async () => {
    for (let line; (line = await terminal.stdout.next()) !== undefined;) {
      if (/^g /.test(line)) return line.split(/\s+/)[5];
    }
  };
  assert.equal(await deadJobs(), "1");
  await bus.groups.drop("g", [id]);
  while (await deadJobs() !== "0");
});

Deno.test("ollie jobs --watch continues when its hub is back", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await threeJobs(bus);
  await using hub = await serveHub(bus, { port: 0 });
  await using terminal = new Running(["script", "-qec", `${OLLIE_IN_SHELL} jobs -w ${hub.url}`, "/dev/null"]);
  const waitForText = async (text: string) => {
    while (!(await terminal.stdout.next() ?? assert.fail("it has exited")).includes(text));
  };
  await waitForText("GROUP");
  await hub.close();
  await waitForText("trying again");
  await using _ = await serveHub(bus, { port: Number(new URL(hub.url).port) });
  await waitForText("GROUP");
});

Deno.test("ollie jobs logs --follow continues when its hub is back", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("n", "");
  await using worker = bus.work("g");
  const job = await takeJob(worker);
  job.log("before\n");
  await using hub = await serveHub(bus, { port: 0 });
  await using logs = new Running([...OLLIE, "jobs", "logs", "-f", hub.url]);
  assert.equal(await logs.stdout.next(), "before");
  await hub.close();
  while (!(await logs.stderr.next() ?? assert.fail("it has exited")).endsWith("trying again"));
  job.log("after\n");
  await job.ack();
  await using _ = await serveHub(bus, { port: Number(new URL(hub.url).port) });
  assert.deepEqual(await logs.stdout.rest(), ["after"]);
});

Deno.test("ollie jobs list shows the start of each payload on a terminal, and only there", async () => {
  using directory = temporaryDirectory();
  await using server = await NatsServer.start({ jetStream: true });
  for (const store of [`${directory.path}/bus`, `sqlite:${directory.path}/bus.db`, server.url()]) {
    await using bus = await openRawBus(store);
    await using hub = await serveHub(bus, { port: 0 });
    await using worker = bus.work("g", ">");
    for (const payload of ["a.mov", "\x1b[2J\nb", Uint8Array.of(255, 0), "€".repeat(100_000)]) {
      await bus.publish("video", payload);
      await (await takeJob(worker)).fail("no disk");
    }
    for (const address of [store, hub.url]) {
      await using terminal = new Running(["script", "-qec", `${OLLIE_IN_SHELL} jobs list ${address}`, "/dev/null"]);
      const cells = (await terminal.stdout.take(5)).map((line) => line?.split(/ {2,}/).at(-2));
      assert.deepEqual(cells, ["PAYLOAD", "a.mov", "\\x1b[2J b", "(no text)", `${"€".repeat(39)}…`]);
    }
    assert.doesNotMatch(await jobs("list", store), /a\.mov/);
  }
});

Deno.test("ollie jobs shows the filters of each group, and cuts a long list only on a terminal", async () => {
  using directory = temporaryDirectory();
  await using server = await NatsServer.start({ jetStream: true });
  const many = Array.from({ length: MAX_GROUP_FILTERS }, (_, i) => `customer${i}.>`);
  const quoted = many.map((filter) => `"${filter}"`).join(" ");
  for (const store of [`${directory.path}/bus`, `sqlite:${directory.path}/bus.db`, server.url()]) {
    await using bus = await openRawBus(store);
    await using hub = await serveHub(bus, { port: 0 });
    for (const [group, filters] of Object.entries({ few: ["image.>", "video:*"], many })) {
      await using worker = bus.work(group, filters);
      await worker.ready;
    }
    // Its group's limits name the other filters, which have no worker.
    await using worker = bus.work("many", many[0]);
    await worker.ready;
    for (const address of [store, hub.url]) {
      const rows = (await jobs(address)).trimEnd().split("\n");
      assert.deepEqual(rows.map((row) => row.split("\t")[10]), ['"image.>" "video:*"', quoted]);
      assert.deepEqual(JSON.parse((await jobs("--json", address)).split("\n")[1]).filters, many);
      await using terminal = new Running(["script", "-qec", `${OLLIE_IN_SHELL} jobs ${address}`, "/dev/null"]);
      const lines = (await terminal.stdout.rest()).map((line) => line.trimEnd());
      const cells = lines.map((line) => line.slice(lines[0].indexOf("FILTERS")));
      assert.deepEqual(cells, ["FILTERS", '"image.>" "video:*"', `${quoted.slice(0, 119)}…`]);
      assert(lines.every((line) => line.length < 320), lines.join("\n"));
    }
  }
});

Deno.test("ollie jobs logs escapes control characters on a terminal, and only there", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("a", "");
  const job = await takeJob(bus.work("g", ">"));
  job.log("\x1b[2Jclear\n");
  await job.ack();
  const logs = ["jobs", "logs", directory.path];
  await using terminal = new Running(["script", "-qec", [OLLIE_IN_SHELL, ...logs].join(" "), "/dev/null"]);
  assert.equal((await terminal.stdout.take(2))[1], "\\x1b[2Jclear\r");
  assert.equal((await ollie(logs)).stdout, "\x1b[2Jclear\n");
});

Deno.test("ollie jobs shows a dead job on NATS, and reports that NATS keeps no output", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = new NatsBus(server.url());
  const { id } = await bus.publish("a", "the payload");
  await (await takeJob(bus.work("g", ">"))).fail("no disk");
  assert.match(
    await jobs("show", server.url()),
    /^reason +no disk\npayload +the payload\nattempts +\(not kept: NATS stores no attempts, .*\)$/m,
  );
  const { code, stderr } = await ollie(["jobs", "logs", "-f", server.url(), id]);
  assert.equal(code, 1);
  assert.match(stderr, /^ollie jobs: cannot print the output of .*: NATS stores no output, /);
});
