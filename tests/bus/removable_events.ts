/** Buses on each backend that keeps events, whose first events a test can remove; and the ways to reach them. */
import { prune } from "../../lib/backends/directory/prune/prune.ts";
import { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import { HubBus, serveHub } from "../../lib/hub/mod.ts";
import type { Bus } from "../../mod.ts";
import { NatsBus } from "../../lib/backends/nats/mod.ts";
import { NinepBus, serveNinep } from "../../lib/ninep/mod.ts";
import { RedisBus } from "../../lib/backends/redis/mod.ts";
import { ignore as noNats, NatsServer } from "../nats/nats_server.ts";
import { ignore as noRedis, TestRedis } from "../redis/redis_server.ts";
import { temporaryDirectory } from "../temporary.ts";

/** Stored events, of which the first can be removed. */
export interface Store {
  /** Opens the bus. A bus that was open meanwhile may have removed events in memory. */
  open(): Bus;
  /** Removes the first few of the events with these ids. */
  remove(ids: readonly string[], count: number): Promise<unknown>;
}

/** Publishes events. The topic of each is its payload without digits. Returns their ids. */
export async function publish(store: Store, payloads: readonly string[]): Promise<string[]> {
  // A directory's publisher writes the names of its last events when it is closed, or some milliseconds later. A new
  // subscriber that finds such a name when the event is already removed gets a gap.
  await using bus = store.open();
  const ids = [];
  for (const payload of payloads) ids.push((await bus.publish(payload.replace(/\d/, ""), payload)).id);
  return ids;
}

/** Serves a bus, if clients reach it at a server. */
export interface Access {
  serve(bus: Bus, port: number): Promise<{ readonly port: number; close(): Promise<unknown> }>;
  connect(bus: Bus, port: number): Bus;
}

/** Uses the bus itself. */
export const direct: Access = {
  serve: () => Promise.resolve({ port: 0, close: () => Promise.resolve() }),
  connect: (bus) => bus,
};

/** Uses a hub. */
export const hub: Access = {
  serve: async (bus, port) => {
    const hub = await serveHub(bus, { port, dashboard: false });
    return { port: Number(new URL(hub.url).port), close: () => hub.close() };
  },
  connect: (_, port) => new HubBus(`ws://127.0.0.1:${port}`),
};

/** Uses a 9P server. */
export const ninep: Access = {
  serve: async (bus, port) => {
    const server = await serveNinep(bus, { listen: `tcp:127.0.0.1:${port}` });
    return { port: Number(server.addresses[0].split(":").at(-1)), close: () => server.close() };
  },
  connect: (_, port) => new NinepBus(`tcp:127.0.0.1:${port}`),
};

/**
 * Runs a test on each backend.
 *
 * @param name of the test
 * @param run is given a function that creates an empty bus
 */
export function testOnEachStore(name: string, run: (create: () => Store) => Promise<void>): void {
  let buses = 0;
  Deno.test(`${name}: directory`, async () => {
    using directory = temporaryDirectory();
    await run(() => {
      const path = `${directory.path}/${++buses}`;
      return {
        open: () => new DirectoryBus(path),
        remove: ({ length }, count) => prune(path, { keep: length - count }),
      };
    });
  });
  Deno.test(`${name}: NATS`, { ignore: noNats }, async () => {
    await using server = await NatsServer.start({ jetStream: true });
    await run(() => {
      const stream = `bus${++buses}`;
      return {
        open: () => new NatsBus(server.url(stream), { stream, createStream: true }),
        remove: (_, count) => server.administer(({ streams }) => streams.purge(stream, { seq: count + 1 })),
      };
    });
  });
  Deno.test(`${name}: Redis`, { ignore: noRedis }, async () => {
    await using server = await TestRedis.start();
    await run(() => {
      const key = `bus${++buses}`;
      return {
        open: () => new RedisBus(server.url(key)),
        remove: (ids, count) => server.run("XDEL", key, ...ids.slice(0, count)),
      };
    });
  });
}
