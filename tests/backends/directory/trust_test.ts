/** Files of other users in a bus's directory: links are not followed, and pipes do not block. */
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { trustPath, UnreadableEventError } from "../../../mod.ts";
import { openBus } from "../../../mod.ts";
import { assumeConfinement } from "../../support/confinement.ts";
import { within } from "../../support/deadline.ts";
import { REJECT_ON_LOSS, takeTexts } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { changeUmask } from "../../support/umask.ts";
import { listNames, make, nameAt, useCursor } from "./bus_files.ts";
import assert from "node:assert/strict";
import { needsLinux } from "../../support/linux.ts";
import { pruneDirectory } from "../../support/prune.ts";

const names = Array.from({ length: 5 }, (_, i) => nameAt(i));

/** Creates a file that only this user may read, as the target of another user's link. */
function makeSecret(directory: string): string {
  const path = `${directory}/secret`;
  Deno.writeTextFileSync(path, "secret", { mode: 0o600 });
  return path;
}

function isUntouched(secret: string): boolean {
  return Deno.readTextFileSync(secret) === "secret" && readMode(secret) === 0o600;
}

function readMode(path: string): number {
  return (Deno.lstatSync(path).mode ?? 0) & 0o7777;
}

function run(command: string, ...args: string[]): void {
  const { success, stderr } = new Deno.Command(command, { args }).outputSync();
  assert(success, new TextDecoder().decode(stderr));
}

/** Calls a function once, between the check of a file and its opening. */
function swapAfterLook(path: string, swap: () => void): Disposable {
  const { lstatSync } = Deno;
  Deno.lstatSync = (looked) => {
    const info = lstatSync(looked);
    if (looked === path) {
      Deno.lstatSync = lstatSync;
      swap();
    }
    return info;
  };
  return { [Symbol.dispose]: () => void (Deno.lstatSync = lstatSync) };
}

Deno.test("a cursor does not write to a link that has the name of its new file", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const secret = makeSecret(path);
  Deno.symlinkSync(secret, `${path}/cursor.${Deno.pid}`);
  await useCursor(`${path}/cursor`);
  await useCursor(`${path}/cursor`);
  assert(isUntouched(secret));
});

for (const part of ["tmp", "events", "via", "headers"] as const) {
  Deno.test(`a link in the place of ${part}/ is not followed`, async () => {
    using directory = temporaryDirectory();
    const path = `${directory.path}/bus`;
    const elsewhere = `${directory.path}/elsewhere`;
    make(path, part === "events" ? [] : names);
    make(directory.path, names);
    Deno.renameSync(`${directory.path}/events`, elsewhere);
    for (const name of names) Deno.utimeSync(`${elsewhere}/${name}`, 0, 0);
    if (part === "events") Deno.removeSync(`${path}/events`);
    Deno.symlinkSync(elsewhere, `${path}/${part}`);
    const refusal = new RegExp(`/${part} is a symbolic link, which is not followed; link the bus's directory instead`);
    await assert.rejects(pruneDirectory(path, { keep: 1 }), refusal);
    await using bus = new DirectoryBus(path);
    await assert.rejects(bus.publish("n", "x", { via: ["0".repeat(32)], headers: { a: "1" } }), refusal);
    if (part === "events") {
      await using events = bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" });
      await assert.rejects(events.next(), refusal);
    }
    assert.equal([...Deno.readDirSync(elsewhere)].length, names.length);
    // The bus's own directory may be a link.
    Deno.removeSync(`${path}/${part}`);
    Deno.symlinkSync(path, `${directory.path}/link`);
    await using linked = new DirectoryBus(`${directory.path}/link`);
    await linked.publish("n", "x");
  });
}

Deno.test("prune removes nothing from a directory that another user swaps in during the run", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  const other = `${directory.path}/other`;
  make(path, names);
  make(other, names);
  Deno.chmodSync(path, 0o775);
  trustPath(path);
  const pruning = pruneDirectory(path, {
    keep: 1,
    onProgress: ({ phase, done }) => {
      if (phase !== "removing" || done !== 2) return;
      Deno.renameSync(`${path}/events`, `${path}/before`);
      Deno.renameSync(`${other}/events`, `${path}/events`);
    },
  });
  await assert.rejects(pruning, /\/events has been replaced by another directory; 2 events were removed before that/);
  assert.deepEqual(listNames(path), names);
});

Deno.test("prune keeps the content of a directory that another user gives the name of an event", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  const swapped = `${path}/events/${names[3]}`;
  make(path, names);
  Deno.chmodSync(path, 0o775);
  trustPath(path);
  const pruning = pruneDirectory(path, {
    keep: 1,
    onProgress: ({ phase, done }) => {
      if (phase !== "removing" || done !== 2) return;
      Deno.removeSync(swapped);
      Deno.mkdirSync(swapped);
      Deno.writeTextFileSync(`${swapped}/file`, "kept");
    },
  });
  await assert.rejects(pruning, /not empty/);
  assert.equal(Deno.readTextFileSync(`${swapped}/file`), "kept");
});

Deno.test("an event file that is a link, a pipe or a socket is reported, and the next event is delivered", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const at = (i: number) => `${path}/events/${nameAt(i)}`;
  make(path, [nameAt(9)]);
  const secret = makeSecret(path);
  Deno.symlinkSync(secret, at(0));
  Deno.symlinkSync("/nowhere", at(1));
  Deno.symlinkSync(path, at(2));
  run("mkfifo", at(3));
  // The address of a socket has at most 104 bytes on macOS, which an event's path may exceed.
  using _socket = Deno.listen({ transport: "unix", path: `${path}/socket` });
  Deno.renameSync(`${path}/socket`, at(4));
  await using bus = new DirectoryBus(path);
  await using events = bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" });
  for (
    const [i, kind] of ["a symbolic link", "a symbolic link", "a symbolic link", "a named pipe", "a socket"].entries()
  ) {
    await assert.rejects(
      within(events.next(), kind),
      {
        name: "UnreadableEventError",
        message: `cannot read the event "${nameAt(i)}" in ${path}: it is ${kind}, not a file`,
      },
    );
  }
  assert.deepEqual(await takeTexts(events, 1), [nameAt(9)]);
  // The same applies to live events.
  Deno.symlinkSync(secret, `${path}/link`);
  Deno.renameSync(`${path}/link`, at(10));
  await assert.rejects(within(events.next(), "the link"), UnreadableEventError);
});

Deno.test("a file that replaces an event between the check and the opening is not read", async () => {
  using _confinement = assumeConfinement();
  using directory = temporaryDirectory();
  const { path } = directory;
  make(path, names);
  const secret = makeSecret(path);
  for (const mode of [0o755, 0o777]) {
    Deno.chmodSync(`${path}/events`, mode);
    await using bus = new DirectoryBus(path);
    await using events = bus.subscribe("n", { ...REJECT_ON_LOSS, from: "start" });
    await events.ready;
    const event = `${path}/events/${names[0]}`;
    using _swap = swapAfterLook(event, () => {
      Deno.removeSync(event);
      Deno.symlinkSync(secret, event);
    });
    await assert.rejects(events.next(), /it is a symbolic link, not a file/);
    assert.deepEqual(await takeTexts(events, 4), names.slice(1));
    Deno.removeSync(event);
    Deno.writeTextFileSync(event, names[0]);
  }
});

Deno.test(
  needsLinux("O_NONBLOCK", "a pipe that replaces an event between the check and the opening does not block"),
  async () => {
    using _confinement = assumeConfinement();
    using directory = temporaryDirectory();
    const { path } = directory;
    make(path, names);
    Deno.chmodSync(`${path}/events`, 0o1777);
    await using bus = new DirectoryBus(path);
    await using events = bus.subscribe("n", { ...REJECT_ON_LOSS, from: "start" });
    await events.ready;
    const event = `${path}/events/${names[0]}`;
    using _swap = swapAfterLook(event, () => {
      Deno.removeSync(event);
      run("mkfifo", event);
    });
    await assert.rejects(events.next(), /it is a named pipe, not a file/);
  },
);

Deno.test("no file is read for a name that leads out of the directory", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  makeSecret(directory.path);
  Deno.mkdirSync(`${path}/events/${names[0]}`, { recursive: true });
  const name = `${names[0]}/../../../secret`;
  assert.equal(Deno.readTextFileSync(`${path}/events/${name}`), "secret");
  await using bus = new DirectoryBus(path);
  assert.equal(await bus.catalog.read({ id: name, time: "", topic: "n" }), undefined);
});

Deno.test("neither the identity of a bus nor the `via` of an event is read from a link", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  Deno.mkdirSync(path);
  const other = `${directory.path}/other`;
  Deno.writeTextFileSync(other, `${"0".repeat(32)}\n`);
  Deno.symlinkSync(other, `${path}/id`);
  await assert.rejects(new DirectoryBus(path).identity(), /\/id: it is a symbolic link, not a file/);
  await using bus = new DirectoryBus(path);
  const { id } = await bus.publish("n", "x", { via: ["1".repeat(32)] });
  Deno.removeSync(`${path}/via/${id}`);
  Deno.symlinkSync(other, `${path}/via/${id}`);
  await using events = bus.subscribe("n", { ...REJECT_ON_LOSS, from: "start" });
  await assert.rejects(events.next(), /via\/ cannot be read: it is a symbolic link/);
});

Deno.test("a cursor follows a link, but not in a directory where other users may write", async () => {
  using directory = temporaryDirectory();
  const own = `${directory.path}/own`;
  Deno.mkdirSync(own);
  Deno.symlinkSync(`${directory.path}/target`, `${own}/cursor`);
  await useCursor(`${directory.path}/target`);
  await useCursor(`${own}/cursor`);
  assert(Deno.lstatSync(`${own}/cursor`).isSymlink);
  Deno.chmodSync(own, 0o777);
  await assert.rejects(useCursor(`${own}/cursor`), /a symbolic link that another user may have created/);
});

Deno.test("a cursor keeps its permissions", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await useCursor(`${path}/cursor`);
  Deno.chmodSync(`${path}/cursor`, 0o600);
  await useCursor(`${path}/cursor`);
  assert.equal(readMode(`${path}/cursor`), 0o600);
});

Deno.test("only users who may write to a bus can open the files that processes lock", async () => {
  using _confinement = assumeConfinement();
  for (const [directoryMode, fileMode] of [[0o755, 0o600], [0o2775, 0o660]]) {
    using directory = temporaryDirectory();
    Deno.chmodSync(directory.path, directoryMode);
    const path = `${directory.path}/bus`;
    await using bus = new DirectoryBus(path);
    for (let i = 0; i < 3; i++) await bus.publish("n", "x", { key: `${i}` });
    const modes = new Set<number>();
    {
      await using jobs = bus.work("g");
      await (await jobs.next()).value?.ack();
      for (const { name } of Deno.readDirSync(`${path}/work/workers`)) {
        modes.add(readMode(`${path}/work/workers/${name}`));
      }
    }
    modes.add(readMode(`${path}/work/groups.db`));
    assert.equal(readMode(`${path}/index`), directoryMode === 0o755 ? 0o700 : 0o2770);
    assert.deepEqual([...modes], [fileMode], directoryMode.toString(8));
    await useCursor(`${directory.path}/cursor`);
    assert.equal(readMode(`${directory.path}/cursor`), fileMode);
  }
});

Deno.test("files in a directory of a group get its permissions with any umask", async () => {
  using _confinement = assumeConfinement();
  using _umask = changeUmask(0o077);
  for (const [mode, group] of [[0o2775, 0o070], [0o2750, 0o050], [0o775, 0], [0o2700, 0]]) {
    using directory = temporaryDirectory();
    const { path } = directory;
    Deno.chmodSync(path, mode);
    await using bus = new DirectoryBus(`${path}/a/b`);
    await bus.publish("n", "x", { via: ["0".repeat(32)] });
    for (const part of ["", "/b", "/b/events", "/b/tmp", "/b/via"]) {
      assert.equal(readMode(`${path}/a${part}`) & 0o777, 0o700 | group, `${part} in ${mode.toString(8)}`);
    }
  }
});

Deno.test("only the owner may enter a new bus, and write to its new parents, with any umask", async () => {
  using _umask = changeUmask(0);
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(`${directory.path}/a/b`);
  await bus.publish("n", "x");
  const modes = ["a", "a/b", "a/b/events"].map((part) => readMode(`${directory.path}/${part}`));
  assert.deepEqual(modes, [0o755, 0o700, 0o700]);
});

/** Uses a bus so that it has each kind of file, and returns the permissions of its parts. */
async function fillBus(path: string): Promise<number[]> {
  await using bus = new DirectoryBus(path);
  for (const key of ["1", "2"]) await bus.publish("n", "x", { key, headers: { a: "b" }, via: ["0".repeat(32)] });
  await bus.prune({ keep: 1 });
  return ["events", "tmp", "headers", "via", "pruned"].map((part) => readMode(`${path}/${part}`) & 0o777);
}

Deno.test("a new bus in an existing directory is private unless that directory is shared", async () => {
  using _confinement = assumeConfinement();
  for (
    const [mode, expected] of [
      [0o755, 0o700],
      [0o1777, 0o700],
      [0o750, 0o750],
      [0o770, 0o770],
      [0o2755, 0o750],
      [0o2775, 0o775],
    ]
  ) {
    using directory = temporaryDirectory();
    Deno.chmodSync(directory.path, mode);
    assert.deepEqual(await fillBus(directory.path), [...Array(4).fill(expected), expected & 0o644], mode.toString(8));
  }
});

Deno.test("an existing bus that all users can read stays so", async () => {
  using directory = temporaryDirectory();
  Deno.mkdirSync(`${directory.path}/events`);
  for (const part of ["", "/events"]) Deno.chmodSync(directory.path + part, 0o755);
  assert.deepEqual(await fillBus(directory.path), [0o755, 0o755, 0o755, 0o755, 0o644]);
});

Deno.test("a directory of mode 775 shares no bus or cursor with its owner's private group", async () => {
  using _confinement = assumeConfinement();
  using directory = temporaryDirectory();
  const path = `${directory.path}/project`;
  Deno.mkdirSync(path);
  if (Deno.uid() === 0) Deno.chownSync(path, 61_001, 61_001);
  Deno.chmodSync(path, 0o775);
  for (const address of [path, `sqlite:${path}/bus.db`]) {
    await using bus = await openBus(address);
    await bus.publish("n", "x");
  }
  await useCursor(`${path}/cursor`);
  // The user who runs this test may have no private group.
  const { uid, gid } = Deno.statSync(path);
  const modes = ["events", "bus.db", "cursor"].map((name) => readMode(`${path}/${name}`));
  assert.deepEqual(modes, uid === gid ? [0o700, 0o600, 0o600] : [0o2770, 0o660, 0o660]);
});

Deno.test("headers and delayed events are hidden from the users who may not enter events/", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  Deno.chmodSync(path, 0o755);
  Deno.mkdirSync(`${path}/events`);
  Deno.chmodSync(`${path}/events`, 0o750);
  await using bus = new DirectoryBus(path);
  for (const due of [undefined, "2999-01-01"]) await bus.publish("n", "x", { headers: { a: "b" }, due });
  assert.deepEqual(["tmp", "headers", "work"].map((part) => readMode(`${path}/${part}`)), [0o750, 0o750, 0o700]);
});

Deno.test("a server does not read an `id` of 2 GB, and the message says how to continue", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  using file = Deno.createSync(`${path}/id`);
  file.truncateSync(2_000_000_000);
  await assert.rejects(
    new DirectoryBus(path).identity(),
    /\/id: it does not have 32 hexadecimal digits; remove it to get/,
  );
});
