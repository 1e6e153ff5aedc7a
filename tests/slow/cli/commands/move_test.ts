/** `ollie move` beside other programs. `tests/backends/store/move_test.ts` checks what a move keeps. */
import assert from "node:assert/strict";
import { make, nameAt } from "../../../backends/directory/bus_files.ts";
import { end, OLLIE, ollie, Running, shell, startListening, succeed } from "../../../support/ollie.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";

for (const [store, scheme] of [["a directory", ""], ["a SQLite bus", "sqlite:"]]) {
  Deno.test(`ollie move names the hub, the worker and the subscriber that have ${store} open`, async () => {
    using directory = temporaryDirectory();
    const [from, to] = [`${scheme}${directory.path}/old`, `sqlite:${directory.path}/new.db`];
    await succeed("pub", "-d", "red", from, "color");
    {
      await using hub = (await startListening("hub", ["--listen", "0", from])).running;
      await using subscriber = await Running.sub("-m", from);
      await using worker = new Running([...OLLIE, "work", "-g", "g", from, "--", "echo", "ran"]);
      assert.equal(await worker.stdout.next(), "ran");
      const { code, stderr } = await ollie(["move", from, to]);
      assert.equal(code, 1);
      for (const [{ pid }, words] of [[hub, "hub --memory"], [subscriber, "sub -v"], [worker, "work -g g"]] as const) {
        assert(stderr.includes(`\n  process ${pid} (`) && stderr.includes(`ollie ${words}`), stderr);
      }
      assert(!exists(`${directory.path}/new.db`));
      await end(worker);
    }
    assert.equal(await succeed("move", from, to), `moved ${from}, with 1 event, to ${to}\n`);
    assert.equal(await succeed("move", from, to), `${from} has already moved to ${to}\n`);
  });

  Deno.test(`ollie move names a 9P server without clients that has ${store} open`, async () => {
    using directory = temporaryDirectory();
    const from = `${scheme}${directory.path}/old`;
    await succeed("pub", "-d", "red", from, "color");
    await using server = (await startListening("serve9p", ["--listen", "tcp:0", from])).running;
    const { code, stderr } = await ollie(["move", from, `sqlite:${directory.path}/new.db`]);
    assert(code === 1 && stderr.includes(`\n  process ${server.pid} (`), stderr);
  });

  Deno.test(`each subcommand refuses ${store} that has moved, and names the new bus`, async () => {
    using directory = temporaryDirectory();
    const [from, to] = [`${scheme}${directory.path}/old`, `sqlite:${directory.path}/new.db`];
    await succeed("pub", "-d", "red", from, "color");
    await succeed("move", from, to);
    const lines = [
      ...["pub -d x", "pub --key k -d x", "pub --in 1h -d x"].map((words) => `${words} BUS color`),
      ...["sub", "sub -m", "events", "topics", "stat", "jobs", "later", "tick", "prune --keep 1", "doctor"]
        .map((words) => `${words} BUS`),
      ...[
        "hub --listen 0 BUS",
        "serve9p --listen tcp:0 BUS",
        "work -g g BUS -- true",
        `link BUS ${directory.path}/copy`,
      ],
    ];
    for (const line of lines) {
      const { code, stdout, stderr } = await ollie(line.replace("BUS", from).split(" "));
      assert(code === 1 && (stdout + stderr).includes(`has moved to ${to}`), `${line}: ${code} ${stdout}${stderr}`);
    }
    assert.equal(await succeed("events", "-f", "text", to), "color red\n");
  });
}

Deno.test("no script can publish into a directory that has moved", async () => {
  using directory = temporaryDirectory();
  const [from, to] = [`${directory.path}/old`, `sqlite:${directory.path}/new.db`];
  await succeed("pub", "-d", "red", from, "color");
  await succeed("move", from, to);
  const name = nameAt(0);
  const plain = await shell(`mkdir -p tmp; echo x > tmp/${name} && mv tmp/${name} events/`, { cwd: from });
  assert.equal(plain.code, 1);
  assert.equal(Deno.readTextFileSync(`${from}/tmp`), `This bus has moved to ${to}\n`);
  const { code, stderr } = await shell(`. <(ollie completions --pub); ollie_pub -d x ${from} color`);
  assert(code === 1 && stderr.includes(to), stderr);
});

Deno.test("ollie move names a subscriber that may only read the directory", async () => {
  using directory = temporaryDirectory();
  const [from, to] = [`${directory.path}/old`, `sqlite:${directory.path}/new.db`];
  make(from, [nameAt(0)]);
  const program = `import { openBus } from "${import.meta.resolve("../../../../mod.ts")}";
    for await (const _ of (await openBus(Deno.args[0])).subscribe(">", { from: "start" })) console.log("event");`;
  Deno.writeTextFileSync(`${directory.path}/read.ts`, program);
  const flags = ["--no-check", "--no-prompt", "--allow-read", `--config=${import.meta.dirname}/../../../../deno.json`];
  await using reader = new Running([Deno.execPath(), "run", ...flags, `${directory.path}/read.ts`, from]);
  assert.equal(await reader.stdout.next(), "event");
  const { code, stderr } = await ollie(["move", from, to]);
  assert(code === 1 && stderr.includes(`\n  process ${reader.pid} (`), stderr);
  // A subscriber that begins during a move is too late to stop it.
  Deno.writeTextFileSync(`${from}/moved-to`, `This bus has moved to ${to}\n`);
  assert.match((await reader.stderr.rest()).join(), /it has moved to sqlite:/);
});

Deno.test("ollie move refuses stores that it cannot move, and creates nothing", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const refusals = [
    ["ws://127.0.0.1:1", "sqlite:new.db", 2, /not a directory or a SQLite bus/],
    ["./old", "./new", 2, /name a new SQLite bus/],
    ["./old", "sqlite:new.db", 1, /there is no such bus/],
    ["sqlite:old.db", "sqlite:new.db", 1, /there is no such bus/],
  ] as const;
  for (const [from, to, status, message] of refusals) {
    const { code, stderr } = await ollie(["move", from, to], { cwd: path });
    assert.equal(code, status, stderr);
    assert.match(stderr, message);
  }
  assert.deepEqual([...Deno.readDirSync(path)], []);
  await ollie(["pub", "-d", "x", "sqlite:old.db", "a"], { cwd: path });
  assert.equal((await ollie(["move", "sqlite:old.db", "sqlite:./old.db"], { cwd: path })).code, 1);
  assert.equal((await ollie(["events", "sqlite:old.db"], { cwd: path })).stdout.trim(), "x");
});

Deno.test("ollie move ignores the files that macOS adds to a directory", async () => {
  using directory = temporaryDirectory();
  const [from, to] = [`${directory.path}/old`, `sqlite:${directory.path}/new.db`];
  make(from, [nameAt(0), `._${nameAt(0)}`, ".DS_Store"]);
  assert.equal(await succeed("move", from, to), `moved ${from}, with 1 event, to ${to}\n`);
});
