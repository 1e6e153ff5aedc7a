/** A publisher syncs each event, leaves no file of a failed event, and replaces no event of another publisher. */
import assert from "node:assert/strict";
import fs from "node:fs";
import { DirectoryBus, type RawPublishOptions } from "../../../../lib/backends/mod.ts";
import { formatName } from "../../../../lib/backends/store/event_name.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { clockFrom, listNames, make, MOMENT, readPayloads } from "../bus_files.ts";

function failWithIoError(): never {
  throw new Error("Input/output error (os error 5)");
}

const FAULTS: Record<string, () => Disposable> = {
  write: () => replaceMethod(Deno.FsFile.prototype, "writeSync", failWithIoError),
  sync: () => replaceMethod(Deno.FsFile.prototype, "sync", () => Promise.try(failWithIoError)),
  rename: () => replaceMethod(Deno, "renameSync", failWithIoError),
};

for (const [step, injectFault] of Object.entries(FAULTS)) {
  Deno.test(`a publisher reports the reason and leaves no file when its ${step} fails`, async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    await using bus = new DirectoryBus(path);
    await bus.publish("n", "stored");
    using _fault = injectFault();
    await assert.rejects(bus.publish("n", "failed"), /cannot publish to .*: input\/output error/);
    assert.deepEqual([readPayloads(path), [...Deno.readDirSync(`${path}/tmp`)]], [["stored"], []]);
  });
}

/** Records the inode of each file or directory whose sync has finished, and each rename, until it is disposed. */
function recordSyncs(): Disposable & { readonly steps: readonly (number | null | "rename")[] } {
  const steps: (number | null | "rename")[] = [];
  const [{ sync }, { renameSync }] = [Deno.FsFile.prototype, Deno];
  const replaced = new DisposableStack();
  replaced.use(replaceMethod(Deno.FsFile.prototype, "sync", async function (this: Deno.FsFile) {
    await sync.call(this);
    steps.push(this.statSync().ino);
  }));
  replaced.use(replaceMethod(Deno, "renameSync", (from, to) => {
    renameSync(from, to);
    if (String(to).includes("/events/")) steps.push("rename");
  }));
  return Object.assign(replaced, { steps });
}

const SYNCED_PATHS: Record<string, [options: RawPublishOptions, beforeRename: string[]]> = {
  "a plain event": [{}, ["events/ID"]],
  "an event with headers": [{ headers: { a: "1" } }, ["events/ID", "headers/ID", "headers"]],
  "a linked event": [{ via: ["0".repeat(32)] }, ["events/ID", "via/ID", "via"]],
  "an event with a key": [{ key: "k" }, ["events/ID", "tmp"]],
};

for (const [kind, [options, beforeRename]] of Object.entries(SYNCED_PATHS)) {
  Deno.test(`a publisher syncs ${kind} before its rename, and a new bus before it acknowledges`, async () => {
    using directory = temporaryDirectory();
    await using bus = new DirectoryBus(`${directory.path}/bus`);
    using recorded = recordSyncs();
    const { id } = await bus.publish("n", "", options);
    const renamedAt = recorded.steps.indexOf("rename");
    const findUnsynced = (paths: string[], steps: readonly unknown[]) =>
      paths.filter((path) => !steps.includes(Deno.statSync(`${directory.path}/bus/${path.replace("ID", id)}`).ino));
    assert.deepEqual(findUnsynced(beforeRename, recorded.steps.slice(0, renamedAt)), []);
    assert.deepEqual(findUnsynced(["events", ".", ".."], recorded.steps.slice(renamedAt)), []);
  });
}

Deno.test("a publisher syncs nothing for an event with `sync: false`, until a copy of it asks for that", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("n", "", { headers: { a: "0" } });
  using recorded = recordSyncs();
  const options = { headers: { a: "1" }, time: "2026-05-03T03:09:37.000000009Z" };
  const { id } = await bus.publish("n", "", { ...options, sync: false });
  assert.deepEqual(recorded.steps, ["rename"]);
  await bus.publish("n", "", options);
  const paths = [`events/${id}`, "events", `headers/${id}`, "headers"];
  const inodes = paths.map((path) => Deno.statSync(`${directory.path}/${path}`).ino);
  assert.deepEqual(new Set(recorded.steps), new Set(["rename", ...inodes]));
});

for (const [state, existsSync] of Object.entries({ works: fs.existsSync, fails: () => false })) {
  Deno.test(`a publisher skips a taken name after many events, when existsSync ${state}`, async () => {
    using _ = replaceMethod(fs, "existsSync", existsSync);
    using directory = temporaryDirectory();
    const { path } = directory;
    // By then, the publisher checks its names with another, faster call.
    const count = 800;
    const taken = formatName(MOMENT + BigInt(count - 1), "n");
    make(path, [taken], "theirs");
    await using bus = new DirectoryBus(path, { clock: clockFrom(MOMENT), sync: false });
    await Promise.all(Array.from({ length: count }, () => bus.publish("n", "")));
    assert.deepEqual([Deno.readTextFileSync(`${path}/events/${taken}`), listNames(path).length], ["theirs", count + 1]);
  });
}

Deno.test("a bus with `sync: false` syncs no event, also one with a key", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path, { sync: false });
  using recorded = recordSyncs();
  for (const key of [undefined, "a", "b"]) await bus.publish("n", "", { key });
  assert.deepEqual(recorded.steps, ["rename", "rename", "rename"]);
});

for (const sync of [true, false]) {
  Deno.test(`the ledger syncs events/ before it forgets a batch when only ${sync ? "that" : "the next"} one syncs`, async () => {
    using directory = temporaryDirectory();
    await using bus = new DirectoryBus(directory.path);
    await bus.publish("n", "", { key: "a", sync });
    using recorded = recordSyncs();
    await bus.publish("n", "", { key: "b", sync: !sync });
    assert(
      recorded.steps.slice(0, recorded.steps.indexOf("rename")).includes(Deno.statSync(`${directory.path}/events`).ino),
    );
  });
}

Deno.test("a tick syncs events/ when it has renamed the file of a failed publisher", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("n", "", { key: "first" });
  {
    using _fault = FAULTS.rename();
    await assert.rejects(bus.publish("n", "", { key: "k" }), { code: "unknown-outcome" });
  }
  using recorded = recordSyncs();
  await bus.later.publishDue?.();
  assert.deepEqual(recorded.steps, ["rename", Deno.statSync(`${directory.path}/events`).ino]);
});

/** Fails to open the files that `isRefused` selects, with the error of a code. */
function refuseOpening(code: string, isRefused: (path: string) => boolean): Disposable {
  const { openSync } = Deno;
  return replaceMethod(Deno, "openSync", (path, options) => {
    if (!isRefused(String(path))) return openSync(path, options);
    throw Object.assign(code === "EACCES" ? new Deno.errors.PermissionDenied(code) : new Error(code), { code });
  });
}

for (
  const [fault, code, refused, reason] of [
    ["may not read events/", "EACCES", /\/events$/, /may not read events.*--no-sync/],
    ["cannot open events/", "EIO", /\/events$/, /: EIO$/i],
    ["may not write to tmp/", "EACCES", /\/tmp\/[^/]*_n$/, /ollie doctor checks the permissions/],
    ["has no descriptor", "EMFILE", /\/tmp\/[^/]*_n$/, /EMFILE|open files/i],
    ["cannot create the file of the headers", "EIO", /\/headers\/[^/]*_n$/, /: EIO$/i],
    ["may not use colons in names", "EINVAL", /:[^/]*$/, /colon/],
  ] as const
) {
  Deno.test(`a publisher reports the reason and publishes nothing when it ${fault}`, async () => {
    using directory = temporaryDirectory();
    make(directory.path, []);
    await using bus = new DirectoryBus(directory.path);
    {
      using _ = refuseOpening(code, (path) => refused.test(path));
      await assert.rejects(bus.publish("n", "failed", { headers: { a: "1" } }), reason);
    }
    // The next event also waits until the failed batch has closed its files.
    await bus.publish("n", "next");
    assert.deepEqual(readPayloads(directory.path), ["next"]);
  });
}

Deno.test("a publisher makes smaller batches when it runs out of descriptors", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  using _ = refuseOpening("EMFILE", (file) => file.endsWith("_n") && [...Deno.readDirSync(`${path}/tmp`)].length > 1);
  await Promise.all([..."12345"].map((payload) => bus.publish("n", payload)));
  assert.deepEqual(readPayloads(path), [..."12345"]);
});

Deno.test("events with the same headers each get a file when hard links fail", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  using _ = replaceMethod(Deno, "linkSync", failWithIoError);
  const published = await Promise.all(["1", "2"].map((text) => bus.publish("n", text, { headers: { a: "1" } })));
  for (const { id } of published) assert.equal(Deno.readTextFileSync(`${directory.path}/headers/${id}`), '{"a":"1"}');
});

Deno.test("a publisher fails when its file is removed, although another event has taken its name", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const { renameSync } = Deno;
  using _ = replaceMethod(Deno, "renameSync", (from, to) => {
    Deno.removeSync(from);
    Deno.writeTextFileSync(to, "theirs");
    renameSync(from, to);
  });
  await assert.rejects(bus.publish("n", "mine"), /cannot publish/);
});
