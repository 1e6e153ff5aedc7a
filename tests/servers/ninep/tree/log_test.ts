/** The stored events of a bus as files: `log/` and `topics/`. */
import assert from "node:assert/strict";
import { DirectoryBus, NinepBus, type RawBus } from "../../../../lib/backends/mod.ts";
import { NinepClient } from "../../../../lib/backends/ninep/client.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { serve } from "../transcript.ts";

/** Names of events on two days, and of files that are not events. */
const NAMES = [
  "2026-01-02T03:04:05,000000001+00:00_color",
  "2026-01-02T23:59:59,999999999+00:00_room.a",
  "2026-01-03T00:00:00.000000000Z_color",
];
const OTHERS = ["2026-01-02_notes", ".hidden"];

/** A bus with these events, whose payloads are their topics. */
class OldEvents extends DirectoryBus {
  readonly #directory;

  constructor() {
    const directory = temporaryDirectory();
    super(directory.path);
    this.#directory = directory;
    Deno.mkdirSync(`${directory.path}/events`);
    for (const name of [...NAMES, ...OTHERS]) this.write(name, name.split("_")[1] ?? "");
  }

  write(name: string, payload: string): void {
    Deno.writeTextFileSync(`${this.#directory.path}/events/${name}`, payload);
  }

  remove(name: string): void {
    Deno.removeSync(`${this.#directory.path}/events/${name}`);
  }

  override async close(): Promise<void> {
    await super.close();
    this.#directory[Symbol.dispose]();
  }
}

async function readText(client: NinepClient, path: string): Promise<string> {
  await using file = await client.open(path, "read");
  return new TextDecoder().decode(await file.read());
}

async function listNames(client: NinepClient, path: string): Promise<string[]> {
  return (await client.list(path)).map(({ name }) => name).sort();
}

/** Returns a bus without a catalog: one behind a 9P server. */
function behindServer(path: string): RawBus {
  return new NinepBus(`unix:${path}`);
}

for (const kind of ["a directory", "another bus"]) {
  Deno.test(`log lists the events of ${kind} by day, with size and time`, async () => {
    await using first = serve(new OldEvents());
    await using second = kind === "a directory" ? undefined : serve(behindServer(first.path));
    await using client = await NinepClient.connect(`unix:${(second ?? first).path}`);
    assert.deepEqual(await listNames(client, "log"), ["2026-01-02", "2026-01-03"]);
    assert.deepEqual(await listNames(client, "log/2026-01-02"), NAMES.slice(0, 2));
    assert.deepEqual(await listNames(client, "log/2026-01-03"), NAMES.slice(2));
    assert.deepEqual(await listNames(client, "log/2026-01-04"), []);
    const { length, mtime } = await client.stat(`log/2026-01-02/${NAMES[1]}`);
    assert.deepEqual({ length, mtime }, { length: 6n, mtime: Date.parse("2026-01-02T23:59:59Z") / 1000 });
    assert.equal(await readText(client, `log/2026-01-02/${NAMES[1]}`), "room.a");
    await assert.rejects(client.stat(`log/2026-01-03/${NAMES[1]}`), /No such file/);
    await assert.rejects(client.stat(`log/2026-01-02/${OTHERS[0]}`), /No such file/);
  });

  Deno.test(`topics shows the last event of each topic of ${kind}`, async () => {
    await using first = serve(new OldEvents());
    await using second = kind === "a directory" ? undefined : serve(behindServer(first.path));
    await using client = await NinepClient.connect(`unix:${(second ?? first).path}`);
    assert.deepEqual(await listNames(client, "topics"), ["color", "room.a"]);
    const { length, mtime } = await client.stat("topics/color");
    assert.deepEqual({ length, mtime }, { length: 5n, mtime: Date.parse("2026-01-03") / 1000 });
    await using pub = await client.open("pub", "write");
    await pub.write(new TextEncoder().encode("color green\n"));
    assert.equal(await readText(client, "topics/color"), "green");
    assert.equal((await client.stat("topics/color")).length, 5n);
  });
}

Deno.test("log shows an event that was added after a listing, and no event that was removed", async () => {
  const bus = new OldEvents();
  await using served = serve(bus);
  await using client = await NinepClient.connect(`unix:${served.path}`);
  assert.deepEqual(await listNames(client, "log/2026-01-03"), NAMES.slice(2));
  const added = "2026-01-03T01:00:00,000000000+00:00_color";
  bus.write(added, "late");
  assert.deepEqual(await listNames(client, "log/2026-01-03"), [...NAMES.slice(2), added]);
  bus.remove(added);
  assert.deepEqual(await listNames(client, "log/2026-01-03"), NAMES.slice(2));
});

Deno.test("log lists thousands of events page by page", async () => {
  const bus = new OldEvents();
  const names = Array.from({ length: 3000 }, (_, i) => `2026-02-01T00:00:00,${String(i).padStart(9, "0")}+00:00_n`);
  for (const name of names) bus.write(name, "x");
  await using served = serve(bus, { maxMessageBytes: 4096 });
  await using client = await NinepClient.connect(`unix:${served.path}`);
  assert.deepEqual(await listNames(client, "log/2026-02-01"), names);
});
