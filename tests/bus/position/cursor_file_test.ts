import assert from "node:assert/strict";
import { BusError, type Position } from "../../../mod.ts";
import { CursorFile } from "../../../lib/bus/position/cursor_file.ts";
import type { EventKey } from "../../../lib/bus/event/event.ts";
import { formatTime } from "../../../lib/bus/event/time.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** Returns an event that is dated a number of milliseconds after a fixed time. */
function event(milliseconds: number, name = ""): EventKey {
  const time = formatTime(1_777_777_777_000_000_000n + BigInt(milliseconds) * 1_000_000n);
  return { id: `${time}_${name}`, time };
}

/** The position at the start of a bus. */
const START: Position = { after: undefined, seen: [] };

/** Returns the position after an event. */
function at(id: string, milliseconds: number): Position {
  return { after: { id, time: event(milliseconds).time }, seen: [] };
}

/** Opens a cursor with the usual window. */
function open(path: string, window = 5000): Promise<CursorFile> {
  return CursorFile.open(path, window);
}

/** Returns whether the file existed. */
function exists(cursor: CursorFile): boolean {
  return cursor.position !== undefined;
}

/** Returns the id up to which all events are handled. */
function afterOf(cursor: CursorFile): string | undefined {
  return cursor.position?.after?.id;
}

/** Returns whether an event after `afterOf(cursor)` is handled. */
function has(cursor: CursorFile, id: string): boolean {
  return cursor.position?.seen.some((mark) => mark.id === id) === true;
}

Deno.test("a cursor returns the recorded position when it is opened again", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/cursor`;
  {
    using cursor = await open(path);
    assert(!exists(cursor));
    cursor.begin(at("start", 0));
    for (const at of [0, 10, 20]) cursor.record(event(at));
  }
  using cursor = await open(path);
  assert(exists(cursor));
  assert.equal(afterOf(cursor), "start");
  for (const at of [0, 10, 20]) assert(has(cursor, event(at).id));
  assert(!has(cursor, event(30).id));
});

Deno.test("a cursor that begins at the start stays there until an event is recorded", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/cursor`;
  {
    using cursor = await open(path);
    cursor.begin(START);
  }
  {
    using cursor = await open(path);
    assert(exists(cursor));
    assert.equal(afterOf(cursor), undefined);
    for (const at of [0, 1, 6000]) cursor.record(event(at));
  }
  using cursor = await open(path);
  // The window has passed the first two events. The cursor resumes after the second.
  assert.equal(afterOf(cursor), event(1).id);
  assert(!has(cursor, event(0).id) && has(cursor, event(6000).id));
});

Deno.test("a cursor remembers a late event while the window covers it, and never moves back", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/cursor`;
  {
    using cursor = await open(path);
    cursor.begin(START);
    for (const at of [0, 10_000, 20_000, 16_000, 1000]) cursor.record(event(at));
  }
  {
    using cursor = await open(path);
    assert.equal(afterOf(cursor), event(10_000).id);
    assert(has(cursor, event(16_000).id));
    cursor.record(event(500));
  }
  using cursor = await open(path);
  assert.equal(afterOf(cursor), event(10_000).id);
});

Deno.test("a late event never moves a cursor back before its start", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/cursor`;
  {
    using cursor = await open(path);
    cursor.begin({ after: { id: "old", time: event(20_000).time }, seen: [event(22_000)] });
    for (const at of [5000, 60_000]) cursor.record(event(at));
  }
  using cursor = await open(path);
  assert.equal(afterOf(cursor), event(22_000).id);
  assert(has(cursor, event(60_000).id));
});

Deno.test("an event from a clock that is ahead does not move the window", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/cursor`;
  const now = Date.now() - 1_777_777_777_000;
  const year = 366 * 86_400_000;
  {
    using cursor = await open(path);
    cursor.begin(START);
    for (const at of [now - 60_000, now - 1000, now + year]) cursor.record(event(at));
  }
  using cursor = await open(path);
  assert.equal(afterOf(cursor), event(now - 60_000).id);
  assert(has(cursor, event(now - 1000).id) && has(cursor, event(now + year).id));
});

Deno.test("a cursor refuses the second of two processes", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/cursor`;
  using one = await open(path);
  using other = await open(path);
  one.begin(START);
  assert.throws(() => other.begin(START), /another process is using it/);
  assert.deepEqual(Array.from(Deno.readDirSync(directory.path), ({ name }) => name), ["cursor"]);
});

Deno.test("a cursor's file grows with the events in the window, not with all that were recorded", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/cursor`;
  {
    using cursor = await open(path, 100);
    cursor.begin(START);
    for (let at = 0; at < 20_000; at++) {
      cursor.record(event(at));
      if (at % 1000 === 0) assert(Deno.statSync(path).size < 300_000, `${Deno.statSync(path).size} bytes`);
    }
  }
  using cursor = await open(path, 100);
  assert.equal(afterOf(cursor), event(19_898).id);
  for (let at = 19_899; at < 20_000; at++) assert(has(cursor, event(at).id));
});

Deno.test("a cursor forgets what earlier runs recorded, however short each run is", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/cursor`;
  const [RUNS, EVENTS] = [8, 1000];
  const began = Date.now();
  for (let run = 0; run < RUNS; run++) {
    using cursor = await open(path);
    if (!exists(cursor)) cursor.begin({ ...START, settled: { time: formatTime(0n) } });
    for (let i = 0; i < EVENTS; i++) {
      // With the last event of each run, the bus reports that it has caught up. The runs are a minute apart.
      const settled = i === EVENTS - 1 ? new Date(began + run * 60_000).toISOString() : undefined;
      cursor.record(event(run * EVENTS + i), { settled });
    }
  }
  using cursor = await open(path);
  assert(cursor.position!.seen.length <= 2 * EVENTS, `${cursor.position!.seen.length} events are named`);
});

Deno.test("a cursor file without `settled` leaves no unhandled event behind", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/cursor`;
  const settled = event(0).time;
  {
    using cursor = await open(path);
    cursor.begin(START);
    for (const at of [20, 10]) cursor.record(event(at), { settled, isNext: true });
    cursor.record(event(30), { settled });
    assert.deepEqual(cursor.position?.settled, { time: settled, last: event(10).id });
  }
  using cursor = await open(path);
  assert.deepEqual(cursor.position?.settled, { time: settled, last: event(10).id });
});

Deno.test("a cursor records ids with any characters", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/cursor`;
  const strange = ["two words", "line\nbreak", '"quoted"', "\u2028", "日本"];
  {
    using cursor = await open(path);
    cursor.begin(at("\n", 0));
    for (const name of strange) cursor.record(event(0, name));
  }
  using cursor = await open(path);
  assert.equal(afterOf(cursor), "\n");
  for (const name of strange) assert(has(cursor, event(0, name).id));
});

Deno.test("a cursor ignores a line that a kill has cut, and reports any other damage", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/cursor`;
  {
    using cursor = await open(path);
    cursor.begin(at("start", 0));
    for (const at of [0, 10, 20]) cursor.record(event(at));
  }
  const good = Deno.readTextFileSync(path);
  Deno.writeTextFileSync(path, good.slice(0, -5));
  {
    using cursor = await open(path);
    assert(has(cursor, event(10).id) && !has(cursor, event(20).id));
  }

  const lines = good.split("\n");
  const damaged: [text: string, what: RegExp][] = [
    ["", /it does not begin with "ollie cursor 1"/],
    ["garbage\n", /does not begin/],
    ["2026-05-03T03:09:37,123456789+00:00_n\n", /does not begin/],
    ["ollie cursor 2\n", /does not begin/],
    ["ollie cursor 1\n", /it ends after its first line/],
    ["ollie cursor 1\nx\n", /line 2 does not match its checksum/],
    [good.replace("777777", "777778").replace("03:09:37", "03:09:38"), /line 2 does not match its checksum/],
    [lines.toSpliced(3, 1).join("\n"), /line 4 does not/],
    [lines.toSpliced(1, 1).join("\n"), /line 2 does not/],
    [lines.toSpliced(3, 0, lines[3]).join("\n"), /line 5 does not/],
    [good.replace("\n", "\r\n"), /does not begin/],
    ["\0".repeat(good.length), /does not begin/],
    [good.slice(0, -20) + "\0".repeat(20), /its end does not match its checksum/],
    [good + "garbage that was never a cursor", /its end does not/],
    [good.slice(0, 130) + "\0\0\0", /its end does not/],
  ];
  for (const [text, what] of damaged) {
    Deno.writeTextFileSync(path, text);
    await assert.rejects(CursorFile.open(path, 5000), (error) => {
      assert(error instanceof BusError);
      assert(error.message.startsWith(`cannot use the cursor ${path}: it is damaged: `), error.message);
      assert.match(error.message, what);
      return true;
    });
    assert.equal(Deno.readTextFileSync(path), text, "a damaged file is left as it is");
  }
});

Deno.test("a cursor reports each changed byte", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/cursor`;
  {
    using cursor = await open(path);
    cursor.begin(at("start", 0));
    for (const at of [0, 10]) cursor.record(event(at));
  }
  const good = Deno.readFileSync(path);
  for (let at = 0; at < good.length - 1; at++) {
    const bad = good.slice();
    bad[at] ^= 1;
    Deno.writeFileSync(path, bad);
    await assert.rejects(CursorFile.open(path, 5000), /is damaged/, `byte ${at}`);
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
      using cursor = await open(`${directory.path}/missing/cursor`);
      assert.throws(() => cursor.begin(START), /cannot use the cursor .*missing\/cursor: no such file or directory/);
    }
    await assert.rejects(
      CursorFile.open(directory.path, 5000),
      /cannot use the cursor .*: it is a directory, not a file/,
    );
    const wait = `
    import { CursorFile } from ${
      JSON.stringify(new URL("../../../lib/bus/position/cursor_file.ts", import.meta.url).href)
    };
    const cursor = await CursorFile.open(Deno.args[0], 5000);
    if (cursor.position === undefined) cursor.begin({ after: undefined, seen: [] });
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
    await assert.rejects(CursorFile.open(path, 5000), /another process is using it/);
    await holder.stdin.close();
    await reader.cancel();
    await holder.status;
    using cursor = await open(path);
    assert(exists(cursor));
  },
});

Deno.test("a cursor stays whole when it could not be written for a while", async () => {
  using directory = temporaryDirectory();
  const [there, away] = [`${directory.path}/there`, `${directory.path}/away`];
  Deno.mkdirSync(there);
  const path = `${there}/cursor`;
  const count = 3000;
  {
    using cursor = await open(path);
    cursor.begin(START);
    Deno.renameSync(there, away);
    const recordAll = () => {
      for (let i = 0; i < count; i++) cursor.record(event(i));
    };
    assert.throws(recordAll, /^BusError: cannot use the cursor /);
    Deno.renameSync(away, there);
    cursor.record(event(count));
  }
  using cursor = await open(path);
  assert.equal(cursor.position?.seen.at(-1)?.id, event(count).id);
});
