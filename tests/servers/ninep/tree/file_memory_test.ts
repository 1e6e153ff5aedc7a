/** What open files keep for their clients: all of them together have a limit. */
import assert from "node:assert/strict";
import { setImmediate } from "node:timers/promises";
import { DirectoryBus, MemoryBus } from "../../../../lib/backends/mod.ts";
import { SingleFlight } from "../../../../lib/platform/async/single_flight.ts";
import { MemoryBudget } from "../../../../lib/platform/runtime/memory_budget.ts";
import { Errno } from "../../../../lib/protocols/ninep/error.ts";
import { DirectoryReads } from "../../../../lib/servers/ninep/server/directory_reads.ts";
import { createEventFile } from "../../../../lib/servers/ninep/tree/event_file.ts";
import { EventTree } from "../../../../lib/servers/ninep/tree/event_tree.ts";
import type { Directory, File, OpenFile, OpenMode } from "../../../../lib/servers/ninep/tree/file.ts";
import { PublishResults } from "../../../../lib/servers/ninep/tree/pub.ts";
import { RecordReads } from "../../../../lib/servers/ninep/tree/records.ts";
import { createStat } from "../../../../lib/servers/ninep/tree/stat.ts";
import { ClientRecord, Traffic } from "../../../../lib/servers/shared/clients.ts";
import { until } from "../../../support/deadline.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { event } from "../scripted.ts";

const how = (memory: MemoryBudget): OpenMode => ({
  read: true,
  write: false,
  dialect: "9P2000",
  client: new ClientRecord(new Traffic("9p")),
  iounit: 100,
  isCloned: false,
  memory,
});

/** Reads some bytes as a text. */
function read(file: Pick<OpenFile, "read">, count: number, offset = 0n): Promise<string> {
  return new Promise((resolve, fail) =>
    file.read({
      offset,
      count,
      backpressure: () => undefined,
      answer: (data) => resolve(new TextDecoder().decode(data)),
      fail,
    })
  );
}

/** Returns a function that opens events of 8,000 bytes, and the ids that have been read from their bus. */
function prepareEventFiles(memory: MemoryBudget) {
  const looked: string[] = [];
  const catalog = {
    read: ({ id }: { readonly id: string }) => {
      looked.push(id);
      return Promise.resolve(event(id, id.repeat(8000)));
    },
  };
  const open = async (id: string) =>
    await createEventFile(catalog, { id, name: id, time: "2026-05-08T12:34:56Z", topic: "n", bytes: 8000 }).open(
      how(memory),
    );
  return { open, looked };
}

Deno.test("the open event that was read longest ago is dropped first", async () => {
  const { open, looked } = prepareEventFiles(new MemoryBudget(20_000));
  const [a, b] = [await open("a"), await open("b")];
  await read(a, 1);
  await open("c");
  for (const file of [a, b]) await read(file, 1);
  assert.deepEqual(looked, ["a", "b", "c", "b"]);
});

Deno.test("the file of an event cannot be opened once the event has been removed", async () => {
  const entry = { id: "a", name: "a", time: "2026-05-08T12:34:56Z", topic: "n", bytes: 1 };
  const file = createEventFile({ read: () => Promise.resolve(undefined) }, entry);
  await assert.rejects(async () => await file.open(how(new MemoryBudget(10_000))), { errno: Errno.ENOENT });
});

Deno.test("an event that is closed while it is read again takes no memory", async () => {
  const memory = new MemoryBudget(10_000);
  const { open } = prepareEventFiles(memory);
  const [dropped, other] = [await open("a"), await open("b")];
  const reading = read(dropped, 1);
  for (const file of [dropped, other]) file.close("clunk");
  await assert.rejects(reading, /the file was closed/);
  await setImmediate();
  assert.equal(memory.bytes, 0);
});

Deno.test("an open event whose payload was dropped to make room for another one is read again", async () => {
  const memory = new MemoryBudget(10_000);
  const { open, looked } = prepareEventFiles(memory);
  const a = await open("a");
  assert.equal(await read(a, 3), "aaa");
  const b = await open("b");
  assert.equal(await read(b, 3, 7998n), "bb");
  assert.deepEqual(looked, ["a", "b"]);
  assert.deepEqual(await Promise.all([read(a, 3), read(a, 2)]), ["aaa", "aa"]);
  assert.deepEqual(looked, ["a", "b", "a"]);
  a.close("clunk");
  b.close("clunk");
  assert.equal(memory.bytes, 0);
});

Deno.test("the rest of a long event is dropped if its client does not read it and others need the memory", async () => {
  const memory = new MemoryBudget(10_000);
  const open = (...texts: readonly string[]) => {
    const records = texts.map((text) => new TextEncoder().encode(text));
    return new RecordReads(how(memory), () => Promise.resolve(records.shift()));
  };
  const a = open("a".repeat(8000), "next");
  assert.equal(await read(a, 3), "aaa");
  const b = open("b".repeat(8000), "next");
  assert.equal(await read(b, 3), "bbb");
  await assert.rejects(read(a, 3), { message: /^unreadable event: the server dropped the partly read event/ });
  assert.equal(await read(a, 100), "next");
  assert.equal(await read(b, 8000), "b".repeat(7997));
  assert.equal(memory.bytes, 0);
});

Deno.test("a mount's event that was dropped after its last byte fails only a read that seeks back", async () => {
  const memory = new MemoryBudget(10_000);
  const [continuing, seeking, last] = [0, 1, 2].map(() => {
    const records = ["a".repeat(8000), "next"].map((text) => new TextEncoder().encode(text));
    return new RecordReads({ ...how(memory), isCloned: true }, () => Promise.resolve(records.shift()));
  });
  for (const file of [continuing, seeking, last]) await read(file, 8000);
  assert.equal(await read(continuing, 100, 8000n), "next");
  await assert.rejects(read(seeking, 100, 7998n), { message: /^unreadable event: / });
  assert.equal(await read(last, 100, 7998n), "aa");
  for (const file of [continuing, seeking, last]) file.discard();
  assert.equal(memory.bytes, 0);
});

Deno.test("an event whose read was cancelled is dropped if others need the memory", async () => {
  const memory = new MemoryBudget(10_000);
  const cancelled = async (letter: string) => {
    const asked = Promise.withResolvers<void>();
    const record = Promise.withResolvers<Uint8Array>();
    const file = new RecordReads(how(memory), () => {
      asked.resolve();
      return record.promise;
    });
    const request = { offset: 0n, count: 1, backpressure: () => undefined, answer() {}, fail() {} };
    file.read(request);
    await asked.promise;
    file.flush(request);
    record.resolve(new TextEncoder().encode(letter.repeat(8000)));
    await until("the event", () => memory.bytes === 8000);
    return file;
  };
  const a = await cancelled("a");
  const b = await cancelled("b");
  assert.equal(await read(b, 8000), "b".repeat(8000));
  await assert.rejects(read(a, 3), { message: /^unreadable event: the server dropped the partly read event/ });
  assert.equal(memory.bytes, 0);
});

Deno.test("an event that many clients read at once counts once", async () => {
  const memory = new MemoryBudget(10_000);
  const record = new TextEncoder().encode("a".repeat(8000));
  const files = Array.from({ length: 5 }, () => new RecordReads(how(memory), () => Promise.resolve(record)));
  for (const file of files) assert.equal(await read(file, 3), "aaa");
  for (const file of files) assert.equal(await read(file, 8000), "a".repeat(7997));
  assert.equal(memory.bytes, 0);
});

Deno.test("a listing that was dropped for others must begin again", async () => {
  const memory = new MemoryBudget(200_000);
  const entries = {
    get: () => Promise.resolve(undefined),
    async *list() {
      for (const name of ["a", "b", "c"]) yield [createStat({ name, permissions: 0o444, path: 1n, seconds: 0 })];
    },
  };
  const stat = createStat({ name: "/", permissions: 0o555, isDirectory: true, path: 0n, seconds: 0 });
  const [first, second] = [0, 1].map(() => new DirectoryReads({ stat, entries }, how(memory), new SingleFlight()));
  const { length } = await read(first, 100);
  assert.match(await read(second, 100), /a/);
  await assert.rejects(read(first, 100, BigInt(length)), { message: "bad offset in directory read" });
  assert.match(await read(first, 100), /a/);
  assert.match(await read(first, 100, BigInt(length)), /b/);
  first.close();
  second.close();
  assert.equal(memory.bytes, 0);
});

Deno.test("results that were dropped for others are reported, and those after them are not lost", async () => {
  const memory = new MemoryBudget(1000);
  const [first, second] = [0, 1].map(() => new PublishResults(memory));
  const published = (id: string) => ({ id, time: "2026-05-08T12:34:56Z" });
  const next = async (results: PublishResults) => new TextDecoder().decode(await results.next());
  first.add(published("a"));
  for (const id of ["b", "c", "d"]) second.add(published(id));
  await assert.rejects(next(first), {
    message: "the server has dropped unread publish results; the events are published",
  });
  assert.equal(await next(second), '{"id":"b","time":"2026-05-08T12:34:56Z"}\n');
  first.add(published("e"));
  assert.equal(await next(first), '{"id":"e","time":"2026-05-08T12:34:56Z"}\n');
  first.close();
  second.close();
  second.add(published("f"));
  assert.equal(memory.bytes, 0);
});

Deno.test("a job that was dropped for others is read again from where its client was", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (const letter of ["a", "b"]) await bus.publish("n", letter.repeat(8000));
  const memory = new MemoryBudget(10_000);
  const work = new EventTree(bus).root.entries.get("work") as Directory;
  const group = await work.entries.get("g") as File;
  const [first, second] = await Promise.all([0, 1].map(() => group.open({ ...how(memory), write: true })));
  assert.equal(await read(first, 4, 7n), "n aa");
  assert.equal(await read(second, 4, 7n), "n bb");
  // The worker keeps its job if it cancels the read that waits for the content.
  const cancelled = { offset: 11n, count: 1, backpressure: () => undefined, answer() {}, fail() {} };
  first.read(cancelled);
  first.flush(cancelled);
  assert.equal(await read(first, 8000, 11n), `${"a".repeat(7998)}\n`);
  await new Promise<void>((done, fail) => first.write?.({ data: new TextEncoder().encode("done"), done, fail }));
  assert.equal((await bus.groups.jobs("g")).length, 1);
  await Promise.all([first, second].map((worker) => worker.close("clunk")));
  assert.equal(memory.bytes, 0);
});

Deno.test("the directory of work groups does not look at their jobs", async () => {
  await using bus = new MemoryBus();
  await using jobs = bus.work("g", "n");
  await jobs.ready;
  bus.groups.list = () => Promise.reject(new Error("it looks at the jobs"));
  const work = new EventTree(bus).root.entries.get("work") as Directory;
  const reads = new DirectoryReads(work, how(new MemoryBudget(1_000_000)), new SingleFlight());
  assert.match(await read(reads, 100), /\0g/);
  reads.close();
});
