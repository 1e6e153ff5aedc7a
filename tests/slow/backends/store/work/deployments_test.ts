/** Deployments on a directory, a SQLite bus and a hub, and what their workers log. */
import assert from "node:assert/strict";
import { serveHub } from "../../../../../lib/servers/hub/mod.ts";
import { openBus } from "../../../../../mod.ts";
import { OLLIE, ollie, Running, succeed } from "../../../../support/ollie.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";
import { testDeployments } from "./deployments.ts";

/** Each function creates an empty bus, and returns its address. */
const STORES: Record<string, (stack: AsyncDisposableStack) => string | Promise<string>> = {
  "a directory": (stack) => stack.use(temporaryDirectory()).path,
  "a SQLite bus": (stack) => `sqlite:${stack.use(temporaryDirectory()).path}/bus.db`,
  async "a hub"(stack) {
    const bus = stack.use(await openBus(await STORES["a SQLite bus"](stack), { log() {} }));
    return stack.use(await serveHub(bus, { port: 0, dashboard: false })).url;
  },
};

for (const [store, create] of Object.entries(STORES)) {
  testDeployments(store, async (stack) => {
    const address = await create(stack);
    return () => openBus(address);
  });

  Deno.test(`${store}: a worker logs where its new filter begins`, async () => {
    await using stack = new AsyncDisposableStack();
    const address = await create(stack);
    const bus = stack.use(await openBus(address));
    await bus.publish("a");
    const drain = async (filter: string) =>
      (await ollie(["work", "-g", "g", "-e", filter, "--drain", address, "--", "true"])).stderr;
    assert.doesNotMatch(await drain("a"), /beginning/);
    assert.match(await drain("b"), /the group g now also handles "b", beginning with the next event/);
    const { time } = await bus.publish("c");
    assert((await drain("c")).includes(`"c", beginning with the stored event of ${time}`));
  });
}

Deno.test("a new filter gets the events that came after the old worker was killed", async () => {
  using directory = temporaryDirectory();
  const address = `sqlite:${directory.path}/bus.db`;
  await succeed("pub", "-d", "ready\n", address, "a");
  await using old = new Running([...OLLIE, "work", "-g", "g", "-e", "a", address, "--", "cat"]);
  await old.stdout.next();
  old.signal("SIGKILL");
  await old.status;
  await using bus = await openBus(address, { log() {} });
  await bus.publish("b", "after the kill");
  const texts: string[] = [];
  await bus.work("g", "b", (job) => texts.push(job.text())).drain();
  assert.deepEqual(texts, ["after the kill"]);
});
