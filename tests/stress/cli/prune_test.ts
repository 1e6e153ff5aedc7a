/** `ollie prune` and `--retention` on tens of thousands of events. */
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { GapError } from "../../../mod.ts";
import { listNames, make, nameAt, toEventKey } from "../../backends/directory/bus_files.ts";
import { until, within } from "../../support/deadline.ts";
import { OLLIE, ollie, startListening } from "../../support/ollie.ts";
import { REJECT_ON_LOSS } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import assert from "node:assert/strict";

Deno.test("a cursor for a rare topic gets no gap for removed events of other topics", async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/bus`;
  make(bus, [nameAt(0, "rare"), ...Array.from({ length: 12_000 }, (_, i) => nameAt(10_000 + i, "often"))], "x");
  const sub = () => ollie(["sub", "-e", "rare", "--cursor", `${directory.path}/cursor`, bus]);
  assert.deepEqual((await sub()).stdout, "x");
  await ollie(["prune", "--keep", "1", bus]);
  make(bus, [nameAt(30_000, "rare")], "y");
  const { code, stdout, stderr } = await sub();
  assert.deepEqual([code, stdout, stderr], [0, "y", ""]);
});

Deno.test("two servers that prune the same directory report no errors", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  // So many events that the second server starts while the first still prunes.
  make(path, Array.from({ length: 10_000 }, (_, i) => nameAt(i)), "x");
  const retain = ["--retention", "keep=1", path];
  const servers = await Promise.all([
    startListening("hub", ["-l", "0", ...retain]),
    startListening("serve9p", ["-l", "tcp:0", ...retain]),
  ]);
  await using stack = new AsyncDisposableStack();
  for (const { running } of servers) stack.use(running);
  await until("the removal of the old events", () => listNames(path).length === 1);
  for (const { running } of servers) {
    running.signal("SIGTERM");
    assert.equal((await within(running.status, "the end")).code, 0);
    assert.deepEqual(await running.stderr.rest(), []);
  }
});

Deno.test("an interrupted prune reports what it has removed, and has recorded it", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const many = Array.from({ length: 20_000 }, (_, i) => nameAt(i));
  make(path, many, "x");
  const child = new Deno.Command(OLLIE[0], { args: [...OLLIE.slice(1), "prune", "--keep", "1", path], stdout: "piped" })
    .spawn();
  await until("the first removal", () => listNames(path).length < many.length);
  child.kill("SIGTERM");
  const { signal, stdout } = await within(child.output(), "the end");
  const [, said, bytes] = /^removed (\d+) events \((\d+) bytes\)\n$/.exec(new TextDecoder().decode(stdout)) ?? [];
  assert.equal(Number(bytes), 258 * Number(said));
  const left = listNames(path);
  assert.equal(left.length, many.length - Number(said));
  if (left.length > 1) assert.equal(signal, "SIGTERM");
  await using bus = new DirectoryBus(path);
  await using events = bus.subscribe("n", { ...REJECT_ON_LOSS, from: { after: many[0] } });
  await assert.rejects(
    events.next(),
    new GapError(path, { after: many[0], until: toEventKey(many[Number(said) - 1]), topics: ["n"] }),
  );
});
