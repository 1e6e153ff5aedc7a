/** What Ollie has acknowledged or delivered survives a power cut. */
import assert from "node:assert/strict";
import { DirectoryBus, type RawEvent } from "../../../../lib/backends/mod.ts";
import { listNames, make, nameAt, readPayloads, readStored } from "../../../backends/directory/bus_files.ts";
import { until } from "../../../support/deadline.ts";
import { type Lines, OLLIE, ollie, OLLIE_IN_SHELL, Running, startListening, succeed } from "../../../support/ollie.ts";
import { CuttableDisk } from "../../../support/power_cut.ts";
import { pruneDirectory } from "../../../support/prune.ts";
import { REJECT_ON_LOSS } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const CUTS = 20;

/** From this round on, syncs fail shortly before the cut. */
const FIRST_FAILING_ROUND = 15;

/** Scripts that publish until they fail, and print the payload of each acknowledged event. */
const SCRIPTS = {
  headed: `ollie pub --header "check=$n" --key "$n" -d "$n" "$bus" headed`,
  delayed: `ollie pub --header "check=$n" --in 300ms -d "$n" "$bus" delayed`,
  function: `ollie_pub -d "$n" "$bus" plain`,
};

/** The topics whose events have their payload as the header `check`, or as the delivery id of a webhook. */
const CHECK_HEADERS: Readonly<Record<string, string>> = {
  headed: "check",
  delayed: "check",
  tick: "check",
  hook: "x-github-delivery",
  job: "x-github-delivery",
};

/** The payloads that all rounds have seen. */
interface Ledger {
  /** Those that a script or the hub has acknowledged. */
  readonly acknowledged: Set<string>;
  /** Those that the cursor has received. */
  readonly received: Set<string>;
  /** Those whose jobs have run, and those whose results were stored before the next job began. */
  readonly ran: Set<string>;
  readonly done: Set<string>;
  /** The webhooks of the last round, with or without an answer. The sender repeats them. */
  readonly sent: string[];
}

Deno.test(`no acknowledged or delivered event is lost, damaged or repeated in ${CUTS} power cuts under load`, async () => {
  using disk = new CuttableDisk({ thin: true });
  const [bus, cursor] = [`${disk.path}/bus`, `${disk.path}/cursor`];
  const ledger: Ledger = { acknowledged: new Set(), received: new Set(), ran: new Set(), done: new Set(), sent: [] };
  const shellFunction = await succeed("completions", "--pub");
  await succeed("pub", "--cron", "* * * * * *", "--header", "check=tick", "-d", "tick", bus, "tick");
  for (let round = 0; round < CUTS; round++) {
    await cutUnderLoad(disk, round, ledger, shellFunction);
    await disk.restart();
    await checkEvents(bus, ledger);
  }

  const { stdout: received } = await ollie(["events", "--cursor", cursor, "-f", "text", bus]);
  for (const line of received.split("\n")) ledger.received.add(line.split(" ")[1]);
  const drained = await ollie(["work", "-g", "g", "--drain", bus, "--", "sh", "-c", "cat; echo"]);
  assert.equal(drained.code, 0, drained.stderr);
  recordJobs(drained.stdout.split("\n").slice(0, -1), ledger);
  const events = await readEvents(bus);
  const isOld = ({ topic }: RawEvent) => topic !== "delayed" && topic !== "tick";
  assert.deepEqual(events.filter((event) => isOld(event) && !ledger.received.has(event.text())), []);
  assert.deepEqual(events.filter((event) => event.topic === "job" && !ledger.ran.has(event.text())), []);
  assert(events.some(({ topic }) => topic === "tick") && events.some(({ topic }) => topic === "delayed"));
  assert.doesNotMatch((await ollie(["doctor", bus])).stdout, /^problem(?! +watch)/m);
});

/** Starts all programs, cuts the power once each of them is at work, and kills them. */
async function cutUnderLoad(disk: CuttableDisk, round: number, ledger: Ledger, shellFunction: string): Promise<void> {
  const bus = `${disk.path}/bus`;
  await using processes = new AsyncDisposableStack();
  // Each leads a process group, so that its children die with it.
  const start = (...command: string[]) => processes.use(new Running(["setsid", ...command]));
  const subscriber = start(...OLLIE, "sub", "-m", "-f", "text", "--cursor", `${disk.path}/cursor`, bus);
  const worker = start(
    ...OLLIE,
    "work",
    "-g",
    "g",
    "-e",
    "job",
    "--backoff",
    "1ms",
    "--retries",
    "99",
    bus,
    "--",
    "sh",
    "-c",
    "cat; echo",
  );
  const { running: hub, address } = await startListening("hub", ["--listen", "127.0.0.1:0", bus]);
  processes.use(hub);

  const post = async (id: string) => {
    const request = { method: "POST", body: id, headers: { "x-github-delivery": id } };
    const response = await fetch(new URL(`/pub/${id.split(".")[0]}`, address), request);
    const answer = await response.text();
    assert.equal(response.status, 200, answer);
    ledger.acknowledged.add(id);
  };
  const postNew = (topic: string) => {
    const id = `${topic}.${round}.${ledger.sent.length}`;
    ledger.sent.push(id);
    return post(id);
  };
  await Promise.all(ledger.sent.splice(0).map(post));
  await Promise.all(Array.from({ length: 3 }, () => postNew("job")));
  const outputs = await Promise.all([subscriber, worker].map(({ stdout }) => follow(stdout)));
  // The scripts start last. On a slow machine, they would fill the disk while the other programs recover.
  const scripts = Object.entries(SCRIPTS).map(([name, command]) => {
    const loop = `for ((i = 0; ; i++)); do n=${name}.${round}.$i; ${command} || exit; echo "$n"; done`;
    return start("bash", "-c", `ollie() { ${OLLIE_IN_SHELL} "$@"; }\n${shellFunction}\nbus=$1; ${loop}`, "-", bus);
  });
  outputs.push(...await Promise.all(scripts.map(({ stdout }) => follow(stdout))));

  if (round >= FIRST_FAILING_ROUND) {
    using _failure = disk.failSyncs();
    // The disk may still have a few blocks that it has used before.
    await assert.rejects(async () => {
      for (;;) await postNew("job");
    }, /no space left|input\/output error|failed to sync|read-only file system/);
  }

  // If a block of a directory has failed, ext4 has stopped. The programs then fail before the cut.
  let isCut = round >= FIRST_FAILING_ROUND && await disk.commitJournal().then(() => false, () => true);
  const repeat = async (step: () => Promise<void>) => {
    try {
      for (;;) await step();
    } catch (error) {
      if (!isCut) throw error;
    }
  };
  // After a failed sync in work/, the hub refuses keys until the other programs have closed that database.
  const allowRecovery = (error: Error) => {
    if (round < FIRST_FAILING_ROUND || !error.message.includes("the disk has failed to sync")) throw error;
  };
  const topics = ["job", ...Array(7).fill("hook")];
  const load = Promise.all([
    repeat(() => disk.commitJournal()),
    ...topics.map((topic) => repeat(() => postNew(topic).catch(allowRecovery))),
  ]);
  const wanted = ledger.acknowledged.size + 10 + Math.random() * 50;
  await Promise.race([load, until("the webhooks", () => isCut || ledger.acknowledged.size > wanted)]);
  isCut = true;
  await disk.cut(hub.pid, ...[subscriber, worker, ...scripts].map(({ pid }) => -pid));
  await load;

  const [received, ran, ...published] = await Promise.all(outputs.map(({ lines }) => lines));
  for (const line of received) ledger.received.add(line.split(" ")[1]);
  for (const payload of published.flat()) ledger.acknowledged.add(payload);
  recordJobs(ran, ledger);
  // A failed sync can cost the index its epoch. The cursor then reports that, and gets the events again.
  const faults = round > FIRST_FAILING_ROUND ? /were removed/ : /damaged|does not know|were removed/;
  assert.doesNotMatch((await subscriber.stderr.rest()).join("\n"), faults);
}

/** Waits for the first line. Returns a promise of all lines. */
async function follow(output: Lines): Promise<{ lines: Promise<string[]> }> {
  const first = await output.next();
  assert(first !== undefined, "a program has exited before the power cut");
  return { lines: output.rest().then((rest) => [first, ...rest]) };
}

/** Records the jobs of one worker, which takes a job only when the result of the last one is stored. */
function recordJobs(payloads: readonly string[], { ran, done }: Ledger): void {
  for (const [at, payload] of payloads.entries()) {
    assert(!done.has(payload), `the job ${payload} has run again after it was done`);
    ran.add(payload);
    if (at < payloads.length - 1) done.add(payload);
  }
}

/** Checks that each stored event is whole, and that each acknowledged or delivered one is stored once. */
async function checkEvents(path: string, { acknowledged, received, ran }: Ledger): Promise<void> {
  // These readers change nothing: the programs of the next round must recover by themselves.
  const copies = new Map<string, number>();
  const count = (payload: string, topic: string, readHeaders: () => string) => {
    assert.match(payload, /^(?:tick|\w+\.\d+\.\d+)$/, topic);
    const header = CHECK_HEADERS[topic];
    if (header !== undefined) assert.equal(JSON.parse(readHeaders())[header], payload, topic);
    if (payload !== "tick") copies.set(payload, (copies.get(payload) ?? 0) + 1);
  };
  // A copy of the bus finishes the staged events, and shows the schedules.
  using copy = temporaryDirectory();
  assert(new Deno.Command("cp", { args: ["-a", `${path}/.`, copy.path] }).outputSync().success);
  await pruneDirectory(copy.path, {});
  const payloads = readPayloads(copy.path);
  for (const [at, name] of listNames(copy.path).entries()) {
    count(payloads[at], name.slice(name.indexOf("_") + 1), () => Deno.readTextFileSync(`${copy.path}/headers/${name}`));
  }
  await using bus = new DirectoryBus(copy.path);
  for (const { id, topic } of await bus.later.list()) {
    const { payload, headers } = await bus.later.read(id) ?? assert.fail(id);
    count(new TextDecoder().decode(payload), topic, () => JSON.stringify(headers));
  }
  assert.deepEqual([...acknowledged].filter((payload) => !copies.has(payload)), []);
  const published = new Set(readPayloads(path));
  assert.deepEqual([...received, ...ran].filter((payload) => !published.has(payload)), []);
  assert.deepEqual([...copies].filter(([, count]) => count > 1), []);
}

async function readEvents(path: string): Promise<RawEvent[]> {
  await using bus = new DirectoryBus(path);
  return await Array.fromAsync(bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start", until: "now" }));
}

Deno.test("a power cut empties an event that was published with --no-sync, and not one without it", async () => {
  using disk = new CuttableDisk();
  const bus = `${disk.path}/new/bus`;
  // The system may write an event by itself before the cut. So this also shows that a cut of the disk is one.
  for (let cuts = 0; !readPayloads(bus).includes(""); cuts++) {
    assert(cuts < 5, "no cut has emptied an event");
    await succeed("pub", "-d", "synced", bus);
    await succeed("pub", "--no-sync", "-d", "unsynced", bus);
    await disk.commitJournal();
    await disk.cut();
    await disk.restart();
    assert.equal(readPayloads(bus).filter((payload) => payload === "synced").length, cuts + 1);
  }
});

Deno.test("the identity of a bus, a new cursor and a cancellation survive a power cut", async () => {
  using disk = new CuttableDisk();
  const [path, cursor] = [`${disk.path}/bus`, `${disk.path}/cursor`];
  const id = (await succeed("pub", "-v", "--in", "1h", "-d", "never", path)).trim();
  await succeed("pub", "-d", "old", path);
  const identity = await new DirectoryBus(path).identity();
  await readStored(path, { cursor, from: "now" });
  await succeed("later", "cancel", path, id);
  await disk.cut();
  await disk.restart();
  assert.equal(await new DirectoryBus(path).identity(), identity);
  assert.equal(await succeed("later", path), "");
  await succeed("pub", "-d", "new", path);
  assert.equal(await succeed("events", "--cursor", cursor, path), "new\n");
});

Deno.test("a client gets only those events again that the index has lost in a power cut", async () => {
  using disk = new CuttableDisk();
  const path = `${disk.path}/bus`;
  const names = Array.from({ length: 1000 }, (_, i) => nameAt(i));
  make(path, names.slice(0, 989));
  make(`${disk.path}/new`, names.slice(989));
  await readStored(path, { from: "start" });
  new Deno.Command("sync", { args: ["-f", path] }).outputSync();
  const arrive = (name: string) => Deno.renameSync(`${disk.path}/new/events/${name}`, `${path}/events/${name}`);

  // The subscriber begins an epoch of its own, and its cursor is on another disk.
  using other = temporaryDirectory();
  const cursor = `${other.path}/cursor`;
  await readStored(path, { cursor, from: "now" });
  {
    await using subscriber = await Running.sub("-m", "-f", "json", "--cursor", cursor, path);
    for (const name of names.slice(989)) {
      arrive(name);
      await subscriber.stdout.next();
    }
    await disk.commitJournal();
    await disk.cut();
  }
  await disk.restart();
  // The system may have written some of the last ten rows by itself.
  const repeated = (await readStored(path, { cursor })).filter((id) => id !== "gap ");
  assert.deepEqual(repeated, names.slice(Math.max(990, 1000 - repeated.length)));
});

Deno.test("an idempotency key counts after a power cut, also when its event is pruned", async () => {
  using disk = new CuttableDisk();
  const path = `${disk.path}/bus`;
  await succeed("pub", "--key", "key", "-d", "once", path);
  await disk.cut();
  await disk.restart();
  await pruneDirectory(path, { keep: 0 });
  assert.match((await ollie(["pub", "--key", "key", "-d", "again", path])).stderr, /not published again/);
  assert.deepEqual(readPayloads(path), []);
});

Deno.test("a group that began without the stored events gets none of them after a power cut", async () => {
  using disk = new CuttableDisk();
  const path = `${disk.path}/bus`;
  const drain = async (...options: string[]) =>
    (await ollie(["work", "-g", "g", "--drain", ...options, path, "--", "cat"])).stdout;
  {
    await using subscriber = await Running.sub("-m", "-f", "text", path);
    for (let i = 0; i < 3; i++) {
      await succeed("pub", "-d", "old", path);
      await subscriber.stdout.next();
    }
    await drain("--new");
    await disk.cut();
  }
  await disk.restart();
  await succeed("pub", "-d", "new", path);
  assert.equal(await drain(), "new");
});
