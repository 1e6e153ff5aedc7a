import assert from "node:assert/strict";
import type { EventRecord, PositionRecord } from "../../../../lib/core/bus/position/cursor.ts";
import { CursorFile, reserveCursorFile } from "../../../../lib/core/bus/position/cursor_file.ts";
import { caller } from "../../../../lib/platform/files/trust.ts";
import { BusError } from "../../../../mod.ts";
import { assumeConfinement } from "../../../support/confinement.ts";
import { replaceSyncs } from "../../../support/disk_steps.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/** Returns the record of an event that was acknowledged out of order. */
function event(number: number, name = ""): EventRecord {
  return { id: `${number}_${name}`, time: "2026-05-08T12:34:56.123456789Z", number };
}

/** Returns the record of the position after a number of events. */
function at(number: number): PositionRecord {
  return { position: `p${number}`, number };
}

const START = at(0);

Deno.test("a cursor returns the recorded position and the later events when it is opened again", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/cursor`;
  {
    using cursor = await CursorFile.open(path);
    assert.equal(cursor.state.committed, undefined);
    for (const record of [START, event(2), event(4), at(2), event(5)]) cursor.record(record);
  }
  using cursor = await CursorFile.open(path);
  assert.deepEqual(cursor.state.compact(), [at(2), event(4), event(5)]);
  assert.deepEqual([3, 4, 5, 6].map((number) => cursor.state.has(event(number))), [false, true, true, false]);
  assert(!cursor.state.has({ ...event(4), time: "2026-05-08T12:34:57.000000000Z" }));
});

Deno.test("a cursor refuses the second of two processes", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/cursor`;
  using one = await CursorFile.open(path);
  using other = await CursorFile.open(path);
  one.record(START);
  assert.throws(() => other.record(START), /another process is using it/);
  assert.deepEqual(Array.from(Deno.readDirSync(directory.path), ({ name }) => name), ["cursor"]);
});

Deno.test("a cursor's file stays small when its position passes the recorded events", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/cursor`;
  {
    using cursor = await CursorFile.open(path);
    for (let number = 0; number < 20_000; number++) {
      cursor.record(at(number));
      cursor.record(event(number + 2));
      if (number % 100 === 0) assert(Deno.statSync(path).size < 100_000, `${Deno.statSync(path).size} bytes`);
    }
  }
  using cursor = await CursorFile.open(path);
  assert.deepEqual(cursor.state.compact(), [at(19_999), event(20_000), event(20_001)]);
});

Deno.test("a cursor refuses a file of another format, and names the remedy", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/cursor`;
  Deno.writeTextFileSync(path, 'ollie cursor 1\n5d41402a {"after":null,"time":""}\n');
  await assert.rejects(CursorFile.open(path), {
    message: `cannot use the cursor ${path}: it is damaged: it does not begin with "ollie cursor 2"; ` +
      "check the path, and if it is a cursor, remove it to start again",
  });
});

Deno.test("a cursor refuses another file by its start, however large it is", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/archive`;
  Deno.writeTextFileSync(path, "an archive");
  // The file is sparse, and longer than any string.
  Deno.truncateSync(path, 2 ** 30);
  await assert.rejects(CursorFile.open(path), /it does not begin with "ollie cursor 2"/);
});

Deno.test("reserving a cursor leaves another file with a hard link as it is", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/archive`;
  Deno.writeFileSync(path, Uint8Array.of(0xff, 0xfe));
  Deno.linkSync(path, `${path}.snapshot`);
  await reserveCursorFile(path);
  assert.deepEqual(Deno.readFileSync(path), Uint8Array.of(0xff, 0xfe));
});

Deno.test("an empty file is a new cursor, which keeps its mode and leaves its other names empty", async () => {
  for (const isConfined of [false, true]) {
    using directory = temporaryDirectory();
    const path = `${directory.path}/cursor`;
    Deno.writeTextFileSync(path, "", { mode: 0o640 });
    Deno.linkSync(path, `${path}.snapshot`);
    if (isConfined) await reserveCursorFile(path);
    {
      using _confinement = isConfined ? assumeConfinement() : undefined;
      using cursor = await CursorFile.open(path);
      assert.equal(cursor.state.committed, undefined);
      cursor.record(START);
    }
    using cursor = await CursorFile.open(path);
    assert.deepEqual(cursor.state.compact(), [START]);
    assert.deepEqual([Deno.statSync(path).mode, Deno.readTextFileSync(`${path}.snapshot`)], [0o100640, ""]);
  }
});

Deno.test("a cursor records ids with any characters", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/cursor`;
  const strange = ["two words", "line\nbreak", '"quoted"', "\u2028", "日本"];
  {
    using cursor = await CursorFile.open(path);
    cursor.record(START);
    for (const name of strange) cursor.record(event(1, name));
  }
  using cursor = await CursorFile.open(path);
  for (const name of strange) assert(cursor.state.has(event(1, name)));
});

/** Writes a cursor with a position and the events 1 to 3. Returns its text. */
async function writeCursor(path: string): Promise<string> {
  using cursor = await CursorFile.open(path);
  for (const record of [START, event(1), event(2), event(3)]) cursor.record(record);
  return Deno.readTextFileSync(path);
}

Deno.test("a cursor resumes from the last good record after a kill or a power cut", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/cursor`;
  const good = await writeCursor(path);
  const lines = good.split("\n");
  const cases: [text: string, events: number][] = [
    [good.slice(0, -1), 2],
    [good.slice(0, -20) + "\0".repeat(20), 2],
    [good + "\0".repeat(4096), 3],
    [`${good}blocks of\nanother file\n`, 3],
    [lines.with(3, "\0".repeat(lines[3].length)).join("\n"), 1],
    [lines.toSpliced(2, 1).join("\n"), 0],
  ];
  for (const [text, events] of cases) {
    Deno.writeTextFileSync(path, text);
    using cursor = await CursorFile.open(path);
    assert.deepEqual(cursor.state.compact(), [START, event(1), event(2), event(3)].slice(0, events + 1));
  }
});

Deno.test("a cursor without a good record is reported, and left as it is", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/cursor`;
  const good = await writeCursor(path);
  const damaged: [text: string, what: RegExp][] = [
    ["\n", /it does not begin with "ollie cursor 2"/],
    ["garbage\n", /does not begin/],
    [good.replace("\n", "\r\n"), /does not begin/],
    ["\0".repeat(good.length), /does not begin/],
    ["ollie cursor 2\n", /it has no valid position/],
    [good.replace("p0", "p1"), /it has no valid position/],
  ];
  for (const [text, what] of damaged) {
    Deno.writeTextFileSync(path, text);
    await assert.rejects(CursorFile.open(path), (error) => {
      assert(error instanceof BusError);
      assert(error.message.startsWith(`cannot use the cursor ${path}: it is damaged: `), error.message);
      assert.match(error.message, what);
      return true;
    });
    assert.equal(Deno.readTextFileSync(path), text);
  }
});

Deno.test("a cursor uses no record with a changed byte", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/cursor`;
  const good = new TextEncoder().encode(await writeCursor(path));
  for (let at = 0; at < good.length; at++) {
    Deno.writeFileSync(path, good.with(at, good[at] ^ 1));
    const records = good.subarray(0, at).filter((byte) => byte === 10).length - 1;
    if (records < 1) {
      await assert.rejects(CursorFile.open(path), /is damaged/, `byte ${at}`);
    } else {
      using cursor = await CursorFile.open(path);
      assert.deepEqual(cursor.state.compact(), [START, event(1), event(2)].slice(0, records), `byte ${at}`);
    }
  }
});

// A process that gives up on a lock still waits for it in a thread, until the other process unlocks the file.
Deno.test({
  name: "a cursor reports that it is in use or cannot be written",
  sanitizeOps: false,
  async fn() {
    using directory = temporaryDirectory();
    const path = `${directory.path}/cursor`;
    {
      using cursor = await CursorFile.open(`${directory.path}/missing/cursor`);
      assert.throws(() => cursor.record(START), /cannot use the cursor .*missing\/cursor: no such file or directory/);
    }
    await assert.rejects(
      CursorFile.open(directory.path),
      /cannot use the cursor .*: it is a directory, not a file/,
    );
    const wait = `
    import { CursorFile } from "${import.meta.resolve("../../../../lib/core/bus/position/cursor_file.ts")}";
    const cursor = await CursorFile.open(Deno.args[0]);
    cursor.record({ position: "p0", number: 0 });
    console.log("open");
    await Deno.stdin.read(new Uint8Array(1));`;
    const file = `${directory.path}/holder.ts`;
    Deno.writeTextFileSync(file, wait);
    const holder = new Deno.Command(Deno.execPath(), {
      args: ["run", "-A", "--no-check", file, path],
      stdin: "piped",
      stdout: "piped",
    }).spawn();
    const reader = holder.stdout.getReader();
    await reader.read();
    await assert.rejects(CursorFile.open(path), /another process is using it/);
    await holder.stdin.close();
    await reader.cancel();
    await holder.status;
    using cursor = await CursorFile.open(path);
    assert.deepEqual(cursor.state.committed, START);
  },
});

Deno.test("a cursor stays whole when it could not be written for a while", async () => {
  using directory = temporaryDirectory();
  const [there, away] = [`${directory.path}/there`, `${directory.path}/away`];
  Deno.mkdirSync(there);
  const path = `${there}/cursor`;
  const count = 3000;
  {
    using cursor = await CursorFile.open(path);
    cursor.record(START);
    Deno.renameSync(there, away);
    const recordAll = () => {
      for (let i = 0; i < count; i++) cursor.record(at(i));
    };
    assert.throws(recordAll, /^BusError: cannot use the cursor /);
    Deno.renameSync(away, there);
    cursor.record(at(count));
  }
  using cursor = await CursorFile.open(path);
  assert.deepEqual(cursor.state.committed, at(count));
});

Deno.test("a confined cursor syncs a whole sector with its position before it shortens its file", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/cursor`;
  await writeCursor(path);
  Deno.writeTextFileSync(path, "x".repeat(1000), { append: true });
  const synced: string[] = [];
  using _syncs = replaceSyncs(directory.path, () => synced.push(Deno.readTextFileSync(path)));
  using _confined = replaceMethod(caller, "isConfined", true);
  using _cursor = await CursorFile.open(path);
  const text = Deno.readTextFileSync(path);
  assert.deepEqual([text.length, synced.length], [512, 1]);
  assert(synced[0].startsWith(`${text}x`));
});
