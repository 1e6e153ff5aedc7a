/** A job that kills its process, beside sound ones. */
import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { serveHub } from "../../../../../lib/servers/hub/mod.ts";
import { openBus } from "../../../../../mod.ts";
import { Running } from "../../../../support/ollie.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";

const WORKER = fileURLToPath(new URL("poison_worker.ts", import.meta.url));

for (const route of ["on a SQLite bus", "through a hub"]) {
  Deno.test(`${route}, only the job that kills its process ends as dead`, async () => {
    using directory = temporaryDirectory();
    const store = `sqlite:${directory.path}/bus.db`;
    await using bus = await openBus(store);
    await using hub = route === "through a hub" ? await serveHub(bus, { port: 0, dashboard: false }) : undefined;
    const [, poison] = await Promise.all(["a", "poison", "b", "c"].map((text) => bus.publish("video", text)));
    for (const signal of ["SIGKILL", "SIGKILL", "SIGKILL", null]) {
      await using worker = new Running([Deno.execPath(), "run", "-A", WORKER, hub?.url ?? store, `${poison.id}`]);
      assert.equal((await worker.status).signal, signal);
    }
    assert.deepEqual((await bus.jobs.jobs("g")).map(({ id, state }) => [id, state]), [[poison.id, "dead"]]);
    assert.equal((await bus.jobs.list())[0].done, 3);
  });
}
