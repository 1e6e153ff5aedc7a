/** How a directory finds gaps from the fields of a position. `gap_test.ts` has what subscribers observe. */
import { DirectoryBus, prune } from "../../../../lib/backends/directory/mod.ts";
import { keyOf } from "../../../../lib/backends/directory/names/lists.ts";
import { positionAfter } from "../../../../lib/bus/position/position.ts";
import { REJECT } from "../../../support/reading.ts";
import { until, within } from "../../../support/deadline.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { make, nameAt, namesIn } from "../bus_files.ts";
import { gap, told, toldFrom } from "./reported_gaps.ts";
import { replace } from "../follow/scripted_watch.ts";
import assert from "node:assert/strict";

const names = Array.from({ length: 10 }, (_, i) => nameAt(i));
const [a, , , d] = names;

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

Deno.test("a late event that is removed while a subscription looks for late events is a gap, and a received event is not", async () => {
  const day = 86_400_000;
  const [received, late, last, old] = [nameAt(0), nameAt(1), nameAt(day), nameAt(-day)];
  for (const [arriving, removed, expected] of [[old, old, [gap(undefined, old)]], [late, received, [late]]] as const) {
    using directory = temporaryDirectory();
    await using bus = new DirectoryBus(directory.path);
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

Deno.test("a position records which events were removed before it was returned", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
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

Deno.test("a subscription fails if the tombstones cannot be read", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  make(directory.path, names);
  Deno.writeTextFileSync(`${directory.path}/pruned`, "garbage");
  await using events = bus.subscribe("n", { ...REJECT, from: { after: a } });
  await assert.rejects(events.next(), /cannot read the removed events from .*\/pruned: it does not begin with/);
  // A subscription from now does not need the tombstones.
  await using now = bus.subscribe("n", REJECT);
  await now.ready;
});
