/** The clients of a hub retry their events after a kill or a power cut, and the store has each once. */
import assert from "node:assert/strict";
import { Spoke } from "../../../../lib/spoke/mod.ts";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import { until } from "../../../support/deadline.ts";
import { startListening } from "../../../support/ollie.ts";
import { freePort } from "../../../support/ports.ts";
import { CuttableDisk } from "../../../support/power_cut.ts";

const ROUNDS = 4;

for (const [store, scheme] of [["a directory", ""], ["a SQLite bus", "sqlite:"]]) {
  for (const fault of ["is killed", "loses power"]) {
    Deno.test(`${store} stores each event of a Spoke once when its hub ${fault}`, async () => {
      using disk = new CuttableDisk();
      const [address, port] = [`${scheme}${disk.path}/bus`, await freePort()];
      const startHub = async () => (await startListening("hub", ["--listen", `127.0.0.1:${port}`, address])).running;
      await using resources = new AsyncDisposableStack();
      let hub = resources.use(await startHub());
      const spokes = Array.from({ length: 3 }, () => resources.use(new Spoke(`ws://127.0.0.1:${port}`)));
      const acknowledged: string[] = [];
      const publishing: Promise<void>[] = [];
      for (let round = 0; round < ROUNDS; round++) {
        const killAt = publishing.length + 1 + Math.floor(Math.random() * 100);
        for (let i = 0; i < 300; i++) {
          const n = publishing.length;
          publishing.push(
            spokes[n % spokes.length].publish("n", n).then(({ time }) => {
              if (acknowledged.push(`${n} ${time}`) === killAt) hub.signal("SIGKILL");
            }),
          );
        }
        await until("the kill", () => acknowledged.length >= killAt);
        await hub.status;
        if (fault === "loses power") {
          if (round % 2 === 0) await disk.commitJournal();
          await disk.cut();
          await disk.restart();
        }
        hub = resources.use(await startHub());
        await Promise.all(publishing);
      }
      await using bus = await openRawBus(address);
      const events = bus.subscribe("n", { from: "start", until: "now" });
      const stored = await Array.fromAsync(events, (event) => `${event.text()} ${event.time}`);
      assert.deepEqual(stored.sort(), acknowledged.sort());
    });
  }
}
