/** The gap errors that subscribers to a directory receive for removed events. */
import { positionAfter } from "../../lib/bus/position/position.ts";
import { REJECT } from "../../lib/bus/subscription/subscription.ts";
import assert from "node:assert/strict";
import { prune } from "../../lib/backends/directory/prune/prune.ts";
import { keyOf } from "../../lib/backends/directory/names/lists.ts";
import { GapError, type Position, type SubscribeOptions, type Subscription } from "../../mod.ts";
import { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import { textsOf } from "../bus/reading.ts";
import { until, within } from "../deadline.ts";
import { temporaryDirectory } from "../temporary.ts";
import { CursorFile } from "../../lib/bus/position/cursor_file.ts";
import { formatName } from "../../lib/backends/directory/names/name.ts";
import { make, nameAt, namesIn } from "./bus_files.ts";
import { replace } from "./scripted_watch.ts";

/** Returns the next ids of events, with `gap AFTER UNTIL` for each gap error. */
async function told(subscription: Subscription, count: number): Promise<(string | undefined)[]> {
  const said: (string | undefined)[] = [];
  while (said.length < count) {
    try {
      said.push((await within(subscription.next(), `event or gap ${said.length + 1} of ${count}`)).value?.id);
    } catch (error) {
      if (!(error instanceof GapError)) throw error;
      said.push(gap(error.after, error.until.id));
    }
  }
  return said;
}

function gap(after: string | undefined, until: string): string {
  return `gap ${after} ${until}`;
}

/** Returns what a subscription delivers from a position up to an event that is published now. */
async function toldFrom(
  bus: DirectoryBus,
  from: SubscribeOptions["from"],
  filter = "n",
): Promise<(string | undefined)[]> {
  await using subscription = bus.subscribe([filter, "end"], { ...REJECT, from });
  await subscription.ready;
  const { id } = await bus.publish("end", "");
  const said: (string | undefined)[] = [];
  while (said.at(-1) !== id) said.push(...await told(subscription, 1));
  Deno.removeSync(`${pathOf(bus)}/events/${id}`);
  return said.slice(0, -1);
}

const paths = new WeakMap<DirectoryBus, string>();

function pathOf(bus: DirectoryBus): string {
  return paths.get(bus) ?? "";
}

function busIn(path: string): DirectoryBus {
  const bus = new DirectoryBus(path);
  paths.set(bus, path);
  return bus;
}

const names = Array.from({ length: 10 }, (_, i) => nameAt(i));
const [a, b, c, d, e] = names;

Deno.test("a client that is far behind gets one gap for 2000 removed events, without a look at each of their files", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await using standing = bus.subscribe("n", { from: "start" });
  await bus.publish("n", "");
  const first = (await within(standing.next(), "the first event")).value;
  assert(first !== undefined);
  await until("a position", () => positionAfter(first, standing) !== undefined);
  const from = positionAfter(first, standing);
  for (let i = 0; i < 2000; i++) await bus.publish("n", "");
  await prune(directory.path, { keep: 2 });
  const left = namesIn(directory.path);

  let looks = 0;
  const lstatSync = Deno.lstatSync;
  using _counting = replace("lstatSync", (path) => {
    looks++;
    return lstatSync(path);
  });
  await using resumed = bus.subscribe("n", { ...REJECT, from });
  const [missed, ...events] = await told(resumed, 3);
  assert.match(String(missed), /^gap /);
  assert.deepEqual(events, left);
  assert(looks < 500, `${looks} files were looked at`);
});

Deno.test("a cursor that has received all removed events gets no gap error, however fast they came", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  const all = Array.from(
    { length: 12_000 },
    (_, i) => formatName(1_777_777_777_000_000_000n + BigInt(i), i === 0 ? "rare" : "n"),
  );
  make(path, all, "");
  for (const filter of ["n", "rare", ">"]) {
    using cursor = await CursorFile.open(`${directory.path}/${filter}`, 5000);
    await using bus = busIn(path);
    await using events = bus.subscribe(filter, { ...REJECT, from: "start" });
    const position = await events.ready;
    assert(position !== undefined);
    cursor.begin(position);
    const wanted = all.filter((name) => filter === ">" || name.endsWith(`_${filter}`));
    for (const { id, time } of wanted.map(keyOf)) {
      assert.equal((await within(events.next(), id)).value?.id, id);
      cursor.record({ id, time }, { settled: events.settled });
    }
  }
  await prune(path, { keep: 1 });
  for (const filter of ["n", "rare", ">"]) {
    using cursor = await CursorFile.open(`${directory.path}/${filter}`, 5000);
    await using bus = busIn(path);
    assert.deepEqual(await toldFrom(bus, cursor.position, filter), [], filter);
  }
});

Deno.test("a subscription that resumes before removed events reports a gap in their place, and one from the start does not", async () => {
  using directory = temporaryDirectory();
  await using bus = busIn(directory.path);
  make(directory.path, [a, b, c, d, e, nameAt(2, "other")]);
  await prune(directory.path, { keep: 2 });
  const left = [d, e];
  assert.deepEqual(await toldFrom(bus, "start"), left);
  assert.deepEqual(await toldFrom(bus, { last: 5 }), left);
  assert.deepEqual(await toldFrom(bus, "now"), []);
  assert.deepEqual(await toldFrom(bus, { after: a }), [gap(a, c), ...left]);
  assert.deepEqual(await toldFrom(bus, { after: b }), [gap(b, c), ...left]);
  assert.deepEqual(await toldFrom(bus, { after: c }), left);
  assert.deepEqual(await toldFrom(bus, { after: d }), [e]);
  assert.deepEqual(await toldFrom(bus, { after: undefined, seen: [] }), [gap(undefined, c), ...left]);
  // The subscriber has received the removed events, or does not want them.
  assert.deepEqual(await toldFrom(bus, { after: undefined, seen: [a, b, c].map(keyOf) }), left);
  assert.deepEqual(await toldFrom(bus, { after: keyOf(a), seen: [b, c, d].map(keyOf) }), [e]);
  assert.deepEqual(await toldFrom(bus, { after: keyOf(a), seen: [], gone: keyOf(c) }), left);
  assert.deepEqual(await toldFrom(bus, { after: a }, "third"), []);
  assert.deepEqual(await toldFrom(bus, { after: a }, "other"), [gap(a, nameAt(2, "other"))]);
});

Deno.test("a late event that was removed unseen is a gap, and one that still exists is delivered in its place", async () => {
  using directory = temporaryDirectory();
  await using bus = busIn(directory.path);
  make(directory.path, [a, c, e]);
  const position: Position = { after: keyOf(a), seen: [keyOf(c)] };
  // This event is published after c was delivered.
  make(directory.path, [b]);
  await prune(directory.path, { keep: 1 });
  assert.deepEqual(await toldFrom(bus, position), [gap(undefined, b), e]);
  const early = nameAt(0, "n.early");
  make(directory.path, [early]);
  assert.deepEqual(await toldFrom(bus, position, ">"), [early, gap(early, b), e]);
});

Deno.test("a late event that is removed while a subscription looks for late events is a gap, and a received event is not", async () => {
  const day = 86_400_000;
  const [received, late, last, old] = [nameAt(0), nameAt(1), nameAt(day), nameAt(-day)];
  for (const [arriving, removed, expected] of [[old, old, [gap(undefined, old)]], [late, received, [late]]] as const) {
    using directory = temporaryDirectory();
    await using bus = busIn(directory.path);
    make(directory.path, [received, last]);
    const start = bus.subscribe("n", { windowMs: 0 });
    const position = await within(start.ready, "the position");
    await start.return();
    make(directory.path, [arriving]);
    const path = `${directory.path}/events/${removed}`;
    const lstatSync = Deno.lstatSync;
    using _removing = replace("lstatSync", (looked) => {
      if (looked === path) Deno.removeSync(path);
      return lstatSync(looked);
    });
    assert.deepEqual(await toldFrom(bus, position), expected);
  }
});

Deno.test("an event that prune kept as the last of its topic is a gap once it is removed unseen", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = busIn(path);
  const limits = { keep: 1, keepLatest: true };
  make(path, [nameAt(1, "n"), nameAt(2, "n.b"), nameAt(3, "n.b")]);
  await prune(path, limits);
  const start = bus.subscribe(">", { from: "start", windowMs: 0 });
  const position = await within(start.ready, "the position");
  assert.equal(position?.gone?.id, nameAt(2, "n.b"));
  await start.return();
  make(path, [nameAt(4, "n")]);
  await prune(path, limits);
  assert.deepEqual(await toldFrom(bus, position), [gap(undefined, nameAt(1, "n")), nameAt(4, "n")]);
  assert.deepEqual(await toldFrom(bus, "start"), [nameAt(4, "n")]);
});

Deno.test("a position records which events were removed before it was returned", async () => {
  using directory = temporaryDirectory();
  await using bus = busIn(directory.path);
  make(directory.path, names);
  await prune(directory.path, { keep: 6 });
  for (const options of [{ from: "start" }, { windowMs: 1e12 }, { windowMs: 0 }] as const) {
    await using subscription = bus.subscribe("n", { ...REJECT, ...options });
    const position = await subscription.ready;
    assert.deepEqual(position?.gone, keyOf(d));
    assert.deepEqual(await toldFrom(bus, position), "from" in options ? names.slice(4) : []);
  }
  await using subscription = bus.subscribe("n", { ...REJECT, windowMs: 0 });
  const position = await subscription.ready;
  const later = [nameAt(100), nameAt(101)];
  make(directory.path, later);
  await prune(directory.path, { keep: 1 });
  assert.deepEqual(await toldFrom(bus, position), [gap(names[9], later[0]), later[1]]);
});

Deno.test("a subscription reports a gap in place of events that were removed before it read them", async () => {
  using directory = temporaryDirectory();
  await using bus = busIn(directory.path);
  make(directory.path, names);
  await using past = bus.subscribe("n", { ...REJECT, from: { after: a } });
  await using all = bus.subscribe("n", { ...REJECT, from: "start" });
  await Promise.all([past.ready, all.ready]);
  const remove = (...gone: string[]) => gone.forEach((name) => Deno.removeSync(`${directory.path}/events/${name}`));
  remove(a, b, c, names[5], names[6], names[9]);
  const common = [d, e, gap(e, names[6]), names[7], names[8], gap(names[8], names[9])];
  assert.deepEqual(await told(past, 7), [gap(a, c), ...common]);
  assert.deepEqual(await told(all, 6), common);
  // The same applies to live events.
  const { id } = await bus.publish("n", "1");
  remove(id);
  const { id: next } = await bus.publish("n", "2");
  for (const subscription of [past, all]) {
    assert.deepEqual(await told(subscription, 2), [gap(names[8], id), next]);
  }
});

Deno.test("a gap error ends a loop, but not its subscription", async () => {
  using directory = temporaryDirectory();
  await using bus = busIn(directory.path);
  make(directory.path, names);
  await prune(directory.path, { keep: 2 });
  await using events = bus.subscribe("n", { ...REJECT, from: { after: a } });
  await assert.rejects(
    async () => {
      for await (const _ of events) assert.fail("an event came before the gap");
    },
    new GapError(directory.path, { after: a, until: keyOf(names[7]) }),
  );
  for await (const event of events) {
    assert.equal(event.id, names[8]);
    break;
  }
});

Deno.test("a prune that is killed at any moment leaves exactly the right gaps", async () => {
  using directory = temporaryDirectory();
  const program = `
    import { prune } from ${
    JSON.stringify(new URL("../../lib/backends/directory/prune/prune.ts", import.meta.url).href)
  };
    const removeSync = Deno.removeSync;
    let left = Number(Deno.args[1]);
    Deno.removeSync = (path) => {
      if (path.includes("/events/") && left-- === 0) Deno.kill(Deno.pid, "SIGKILL");
      removeSync(path);
    };
    await prune(Deno.args[0], { keep: 2 });`;
  const file = `${directory.path}/program.ts`;
  Deno.writeTextFileSync(file, program);
  for (const [removed, expected] of [[0, []], [1, [gap(undefined, a)]], [5, [gap(undefined, e)]]] as const) {
    const path = `${directory.path}/${removed}`;
    make(path, names);
    const { signal } = await new Deno.Command(Deno.execPath(), {
      args: ["run", "-A", "--no-check", file, path, `${removed}`],
    })
      .output();
    assert.equal(signal, "SIGKILL");
    const from = { after: undefined, seen: [] };
    {
      await using bus = busIn(path);
      assert.deepEqual(await toldFrom(bus, from), [...expected, ...names.slice(removed)]);
    }
    // The next prune finishes the work of the killed one.
    await prune(path, { keep: 4 });
    await using bus = busIn(path);
    assert.deepEqual(await toldFrom(bus, from), [gap(undefined, names[5]), ...names.slice(6)]);
  }
});

Deno.test("a subscription fails if the tombstones cannot be read", async () => {
  using directory = temporaryDirectory();
  await using bus = busIn(directory.path);
  make(directory.path, names);
  Deno.writeTextFileSync(`${directory.path}/pruned`, "garbage");
  await using events = bus.subscribe("n", { ...REJECT, from: { after: a } });
  await assert.rejects(events.next(), /cannot read the removed events from .*\/pruned: it does not begin with/);
  // A subscription from now does not need the tombstones.
  await using now = bus.subscribe("n", REJECT);
  await now.ready;
});

Deno.test("a live subscription reports events that were pruned before it found them", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const first = await bus.publish("n", "first");
  const gaps: GapError[] = [];
  await using events = bus.subscribe("n", { from: "start", onGap: (gap) => gaps.push(gap) });
  assert.deepEqual(await textsOf(events, 1), ["first"]);
  // More events than the kernel's watch queue holds come and go while this process does nothing else.
  const program = `
    import { prune } from ${
    JSON.stringify(new URL("../../lib/backends/directory/prune/prune.ts", import.meta.url).href)
  };
    const [bus] = Deno.args;
    const second = Math.ceil(Date.now() / 1000) * 1000;
    const date = new Date(second).toISOString().slice(0, 19);
    for (let i = 0; i < 20_000; i++) {
      const name = \`\${date},\${String(i).padStart(9, "0")}+00:00_n\`;
      Deno.writeTextFileSync(\`\${bus}/tmp/\${name}\`, "");
      Deno.renameSync(\`\${bus}/tmp/\${name}\`, \`\${bus}/events/\${name}\`);
      if (i === 19_998) console.log(name);
    }
    // prune leaves events alone that are dated in the future.
    while (Date.now() <= second + 1);
    await prune(bus, { keep: 1 });
  `;
  const { success, stdout } = new Deno.Command(Deno.execPath(), {
    args: ["eval", "--quiet", "--no-check", program, directory.path],
    stderr: "inherit",
  }).outputSync();
  assert(success);
  const last = new TextDecoder().decode(stdout).trim();
  assert.notEqual(last, first.id);
  assert.deepEqual(await textsOf(events, 1), [""]);
  // A subscription reports a gap to a subscriber that waits for an event.
  events.next();
  await until("the last gap", () => gaps.some((gap) => gap.until.id === last));
});
