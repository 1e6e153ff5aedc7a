/** The checks of the quota on lasting keys, which each store must pass. */
import assert from "node:assert/strict";
import type { BatchEvent, BatchOptions, RawBus } from "../../../lib/core/bus/bus.ts";
import { Access, ClientLimiter } from "../../../lib/servers/hub/mod.ts";
import { createVisitor } from "./visitors.ts";

export const DAY_MS = 86_400_000;

/** Returns an event with a lasting key. */
export function withKey(key: string, keyForMs = 30 * DAY_MS): BatchEvent {
  return { topic: "file", payload: key, options: { key, keyForMs } };
}

/** Publishes at a new server that allows two keys. `root` has a full token. Returns the outcome of each event. */
export async function publishAs(bus: RawBus, name: string | undefined, events: BatchEvent[], options?: BatchOptions) {
  const access = name === "root" ? Access.full({ name }) : new Access({ ...name && { name }, publish: ["file"] });
  const results = await createVisitor(bus, access, { limiter: new ClientLimiter({ keys: 2 }) }).publish(
    events,
    options,
  );
  return results.map((result) => result instanceof Error ? Object(result).code : result.duplicate ? "repeat" : "new");
}

/** Checks the quota on an empty store, which `open` opens anew for each call. */
export async function checkKeyQuota(open: () => Promise<RawBus>): Promise<void> {
  // A store hashes a long key.
  const [a, b, c] = [withKey("a"), withKey("b".repeat(500), DAY_MS), withKey("c")];
  const plain = { topic: "file", payload: "" };
  {
    await using bus = await open();
    for (const name of ["ann", undefined]) {
      assert.deepEqual(await publishAs(bus, name, [a, a, b, c]), ["new", "repeat", "new", "overloaded"]);
    }
    assert.deepEqual(await publishAs(bus, "root", [a, b, c]), ["new", "new", "new"]);
  }
  await using bus = await open();
  const ownQuota = { ...c, options: { ...c.options, keyQuota: { user: "other", limit: 100 } } };
  assert.deepEqual(
    await publishAs(bus, "ann", [c, ownQuota, a, withKey("short", 120_000), plain]),
    ["overloaded", "overloaded", "repeat", "new", "new"],
  );
  const series = await Promise.all([
    publishAs(bus, "ann", [c, plain], { stopOnFailure: true }),
    publishAs(bus, "bob", [a, c, plain], { stopOnFailure: true }),
  ]);
  assert.deepEqual(series, [["overloaded", "failed"], ["new", "new", "new"]], "only the series of one user stops");
}
