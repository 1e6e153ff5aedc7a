/** A state equals its bus after a reconnect, and reports only the differences. */
import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { hub, ninep } from "../../../../lib/conformance/backend.ts";
import { Spoke } from "../../../../lib/spoke/mod.ts";
import { type Bus, openBus, type OpenedBus } from "../../../../mod.ts";
import { recordReports } from "../../../core/typed/state_reports.ts";
import { until } from "../../../support/deadline.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const CLIENTS = [
  ["a Spoke", hub, (port: number) => new Spoke(`ws://127.0.0.1:${port}`)],
  ["a hub's client", hub, (port: number) => openBus(`ws://127.0.0.1:${port}`)],
  ["a 9P client", ninep, (port: number) => openBus(`tcp:127.0.0.1:${port}`)],
] as const;

interface Outage {
  /** The store that is served afterwards. The original has a=1 b=1 b=2 c=1, and its backup the first two. */
  readonly store: "original" | "backup" | "new";
  change?(bus: OpenedBus): Promise<unknown>;
  readonly reports: readonly string[];
}

const OUTAGES: Record<string, Outage> = {
  "a restart": { store: "original", reports: [] },
  "a prune": { store: "original", change: (bus) => bus.prune({ keep: 1 }), reports: ["-a", "-b"] },
  "a restore": { store: "backup", reports: ["-c", "b=1"] },
  "a replacement": { store: "new", change: (bus) => bus.publish("a", 9), reports: ["-b", "-c", "a=9"] },
  "a loss of all events": { store: "new", reports: ["-a", "-b", "-c"] },
};

for (const [client, access, connect] of CLIENTS) {
  for (const [kind, scheme] of [["directory", ""], ["database", "sqlite:"]]) {
    for (const [name, outage] of Object.entries(OUTAGES)) {
      Deno.test(`the state of ${client} equals a ${kind} after ${name}`, async () => {
        await using stack = new AsyncDisposableStack();
        const { path } = stack.use(temporaryDirectory());
        const open = async (store: Outage["store"]) => {
          Deno.mkdirSync(`${path}/${store}`, { recursive: true, mode: 0o700 });
          return stack.use(await openBus(`${scheme}${path}/${store}/bus`));
        };
        let bus = await open("original");
        for (const topic of ["a", "b"]) await bus.publish(topic, 1);
        await bus.close();
        cpSync(`${path}/original`, `${path}/backup`, { recursive: true, verbatimSymlinks: true });
        bus = await open("original");
        await bus.publish("b", 2);
        await bus.publish("c", 1);
        const first = await access.serve(bus.raw, 0);
        await using remote: Bus = await connect(first.port);
        using state = remote.state(">");
        await state.ready;
        const reports = recordReports(state);

        await first.close();
        await bus.close();
        bus = await open(outage.store);
        await outage.change?.(bus);
        stack.adopt(await access.serve(bus.raw, first.port), async (server) => void await server.close());
        await until("the differences", () => reports.length >= outage.reports.length);
        await bus.publish("end", 1);
        await until("a later event", () => state.has("end"));
        assert.deepEqual(reports, [...outage.reports, "end=1"]);
        using fresh = bus.state(">");
        await fresh.ready;
        const [actual, expected] = [state, fresh].map((one) => Array.from(one, ([topic, { id }]) => [topic, id]));
        assert.deepEqual(actual, expected);
      });
    }
  }
}
