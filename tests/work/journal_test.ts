/** The journal of a work group: when a file cannot be opened, and when the journal is long. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import { Journal } from "../../lib/backends/directory/work/journal.ts";
import type { GroupRecord } from "../../lib/work/group_state.ts";
import { until, within } from "../support/deadline.ts";
import { temporaryDirectory } from "../support/temporary.ts";

function outOfFiles(): Error {
  return Object.assign(new Error("Too many open files (os error 24)"), { code: "EMFILE" });
}

/** Lets each call that opens a file fail until the end of the block. */
function withoutFiles(): Disposable {
  const { openSync } = Deno;
  Deno.openSync = () => {
    throw outOfFiles();
  };
  return { [Symbol.dispose]: () => void (Deno.openSync = openSync) };
}

/** Two processes that use the same journal. The group exists. */
class Scene implements AsyncDisposable {
  readonly #directory = temporaryDirectory();
  readonly path = `${this.#directory.path}/work/g/jobs`;
  readonly one: Journal;
  readonly other: Journal;

  private constructor() {
    const { path } = this.#directory;
    Deno.mkdirSync(`${path}/events`);
    Deno.mkdirSync(`${path}/work/g`, { recursive: true });
    this.one = new Journal(path, "work/g");
    this.other = new Journal(path, "work/g");
  }

  static async start(): Promise<Scene> {
    const scene = new Scene();
    await record(scene.one, ["group", { filters: [">"], order: "none" }, 1, 1, 0]);
    return scene;
  }

  /** Writes to the journal as another user could. */
  write(text: string): void {
    Deno.writeTextFileSync(this.path, text, { append: true });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([this.one.close(), this.other.close()]);
    this.#directory[Symbol.dispose]();
  }
}

function record(journal: Journal, ...records: readonly GroupRecord[]): Promise<void> {
  return journal.change((state) => records.forEach((record) => state.record(record)));
}

async function idsIn(journal: Journal): Promise<string[]> {
  return Array.from((await journal.refresh()).jobs.values(), ({ id }) => id);
}

Deno.test("other work has its turns while a process reads a long journal", async () => {
  await using scene = await Scene.start();
  scene.write(`${JSON.stringify([["wait", 1, 1, 1, "x"]])}\n`.repeat(200_000));
  let isRead = false;
  const reading = scene.other.refresh().then(() => isRead = true);
  await new Promise((resolve) => setTimeout(resolve));
  assert(!isRead, "the journal was read at once");
  await reading;
});

Deno.test("a line that is longer than any that Ollie writes does not count", async () => {
  await using scene = await Scene.start();
  await record(scene.one, ["add", ["a"]]);
  scene.write(`${JSON.stringify([["add", ["x".repeat(10_000_000)]]])}\n`);
  assert.deepEqual(await idsIn(scene.other), ["a"]);
  await record(scene.one, ["add", ["b"]]);
  assert.deepEqual(await idsIn(scene.other), ["a", "b"]);
  assert(Deno.statSync(scene.path).size < 1000, "the line is still there");
});

Deno.test("other processes read a change that has thousands of long reasons", async () => {
  await using scene = await Scene.start();
  const ids = Array.from({ length: 6000 }, (_, index) => `${index}`);
  await record(scene.one, ["add", ids]);
  // In JSON, each of these characters takes six bytes.
  const reason = "\u0001".repeat(500);
  await record(scene.one, ...ids.map((_, index) => ["wait", index + 1, 1, 1, reason] as const));
  const { jobs } = await scene.other.refresh();
  assert.equal([...jobs.values()].filter((job) => job.reason === reason).length, ids.length);
});

Deno.test("other processes see all workers that join at once, however long their names are", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  // In JSON, each of these characters takes six bytes.
  const worker = "\u0001".repeat(10_000);
  const workers = Array.from({ length: 200 }, () => bus.work("resize", "image", { worker }));
  await Promise.all(workers.map(({ ready }) => ready));
  await using other = new DirectoryBus(directory.path);
  assert.equal((await other.groups.list())[0].workers, 200);
});

Deno.test("processes share the journal after one of them could not open its new file", async () => {
  await using scene = await Scene.start();
  const { one, other, path } = scene;
  await record(other, ["add", ["a"]]);
  // The journal is replaced when it is much longer than the state.
  const { ino } = Deno.statSync(path);
  while (Deno.statSync(path).ino === ino) await record(one, ["wait", 1, 1, 0, "x".repeat(10_000)]);
  {
    using _ = withoutFiles();
    await assert.rejects(other.refresh(), /Too many open files/);
  }
  await record(other, ["add", ["b"]]);
  assert.deepEqual(await idsIn(one), ["a", "b"]);
});

Deno.test("a worker that cannot open the new journal for want of file descriptors soon gets jobs again", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await using jobs = bus.work("g");
  await jobs.ready;
  const next = jobs.next();
  const other = new Journal(directory.path, "work/g");
  const path = `${directory.path}/work/g/jobs`;
  const { ino } = Deno.statSync(path);
  const { openSync } = Deno;
  let failures = 0;
  Deno.openSync = (file, options) => {
    if (file !== path) return openSync(file, options);
    failures++;
    throw outOfFiles();
  };
  try {
    while (Deno.statSync(path).ino === ino) await record(other, ["wait", 1, 1, 0, "x".repeat(10_000)]);
    await until("a look at the new journal", () => failures > 0);
  } finally {
    Deno.openSync = openSync;
  }
  await other.close();
  await bus.publish("n", "red");
  assert.equal((await within(next, "the job")).value?.text(), "red");
});
