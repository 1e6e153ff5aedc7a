/** Subscriptions at a hub and at a 9P server that is restarted in the middle of their stored events. */
import assert from "node:assert/strict";
import { DirectoryBus, type RawPublishOptions, type RawSubscribeOptions } from "../../lib/backends/mod.ts";
import { type Access, hub, ninep } from "../../lib/conformance/backend.ts";
import { within } from "../support/deadline.ts";
import { freePort } from "../support/ports.ts";
import { pruneDirectory } from "../support/prune.ts";
import { temporaryDirectory } from "../support/temporary.ts";

/** The topics of the stored events. Their payloads are more than a client reads ahead. */
const STORED = Array.from({ length: 16 }, (_, i) => `stored.${i}`);
const PAYLOAD = "x".repeat(1_000_000);
const RETAIN = { headers: { retain: "true" } };

/**
 * Reads the first event, restarts the server, and reads on until the end or the topic `end`.
 *
 * @returns the topics of the events, and `GAP` for each gap
 */
async function readAcrossRestart(
  access: Access,
  options: RawSubscribeOptions,
  meanwhile: (bus: DirectoryBus, path: string) => Promise<unknown>,
  publishOptions?: RawPublishOptions,
): Promise<string[]> {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (const topic of STORED) await bus.publish(topic, PAYLOAD, publishOptions);
  const port = await freePort();
  let server = await access.serve(bus, port);
  try {
    await using client = access.connect(bus, port);
    const found: string[] = [];
    const events = client.subscribe(">", { ...options, onGap: () => found.push("GAP") });
    while (found.at(-1) !== "end") {
      const { value } = await within(events.next(), "an event");
      if (value === undefined) break;
      if (found.push(value.topic) > 1) continue;
      await server.close();
      await meanwhile(bus, directory.path);
      server = await access.serve(bus, port);
    }
    return found;
  } finally {
    await server.close();
  }
}

for (const [name, access] of Object.entries({ "a hub": hub, "a 9P server": ninep })) {
  for (const from of ["start", "latest"] as const) {
    Deno.test(`a client of ${name} keeps the end of "now" when it reconnects, from ${from}`, async () => {
      const found = await readAcrossRestart(access, { from, until: "now" }, async (bus) => {
        await bus.publish("late", "", { time: "2020-01-01T00:00:00.000000000Z" });
        await bus.publish("new", "");
      });
      assert.deepEqual(found, STORED);
    });
  }

  Deno.test(`a client of ${name} gets all events before "now" if the index is lost when it reconnects`, async () => {
    const found = await readAcrossRestart(access, { from: "start", until: "now" }, async (bus, path) => {
      await bus.close();
      Deno.removeSync(`${path}/index`, { recursive: true });
    });
    assert.deepEqual(found.slice(found.indexOf("GAP")), ["GAP", ...STORED]);
  });

  Deno.test(`a client of ${name} gets a gap for a latest event that was pruned before it resumed`, async () => {
    const found = await readAcrossRestart(access, { from: "latest" }, async (bus, path) => {
      await pruneDirectory(path, { keep: 1 });
      await bus.publish("end", "");
    });
    assert.deepEqual(found, [...STORED.slice(0, found.length - 3), "GAP", STORED.at(-1), "end"]);
  });

  Deno.test(`a client of ${name} gets each retained event and each later one once when it reconnects`, async () => {
    const found = await readAcrossRestart(access, { from: "retained" }, async (bus) => {
      await bus.publish("plain", "");
      for (const topic of ["stored.0", "stored.15", "end"]) await bus.publish(topic, "new", RETAIN);
    }, RETAIN);
    assert.deepEqual(found, [...STORED.slice(0, -1), "plain", "stored.0", "stored.15", "end"]);
  });

  Deno.test(`a client of ${name} gets each retained event once when it reconnects before "now"`, async () => {
    const options = { from: "retained", until: "now" } as const;
    assert.deepEqual(await readAcrossRestart(access, options, (bus) => bus.publish("plain", ""), RETAIN), STORED);
  });
}
