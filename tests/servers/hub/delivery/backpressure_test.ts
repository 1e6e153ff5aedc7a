/** When the publishers of a hub wait, and what lets them go on. */
import assert from "node:assert/strict";
import { setImmediate } from "node:timers/promises";
import { MemoryBus } from "../../../../lib/backends/mod.ts";
import { Account, Client, runFor } from "../../../../lib/platform/async/fair_share.ts";
import { BusMonitor } from "../../../../lib/servers/hub/bus_monitor.ts";
import { PublishBackpressure } from "../../../../lib/servers/hub/delivery/backpressure.ts";
import { replaceMethod } from "../../../support/replace.ts";

const KIB = 1024;
const MIB = 1024 * KIB;

/** The backpressure of a hub that is behind its bus, until the test says otherwise. */
class Scene implements AsyncDisposable {
  readonly bus = new MemoryBus();
  readonly progress: { caughtUp: boolean | undefined; isBehind: boolean } = { caughtUp: false, isBehind: true };
  readonly #monitor = new BusMonitor(this.bus, {});
  readonly backpressure = new PublishBackpressure(this.#monitor, () => this.progress);

  publish(bytes: number, topic = "n"): Promise<unknown> {
    return this.backpressure.publishBatch([{ topic, payload: "" }], bytes);
  }

  get hasCapacity(): boolean {
    return this.backpressure.waitForCapacity() === undefined;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#monitor.close();
    await this.bus.close();
  }
}

function isPending(promise: Promise<unknown>): Promise<boolean> {
  return Promise.race([promise.then(() => false), setImmediate(true)]);
}

for (const [cause, release] of [["has caught up", "resetLag"], ["closes", "ignoreLag"]] as const) {
  Deno.test(`a publisher waits while the hub is 4 MiB behind, until the hub ${cause}`, async () => {
    await using scene = new Scene();
    await scene.publish(4 * MIB - 1);
    await scene.publish(1);
    const waiting = scene.publish(4 * MIB);
    assert(await isPending(waiting));
    scene.backpressure[release]();
    await waiting;
    assert.equal(scene.hasCapacity, release === "ignoreLag");
  });
}

Deno.test("a limited account waits once such accounts have put the hub 64 KiB behind", async () => {
  await using scene = new Scene();
  const limited = new Client(new Account(0.5));
  await scene.publish(MIB);
  await runFor(limited, () => scene.publish(64 * KIB - 1));
  assert(runFor(limited, () => scene.hasCapacity));
  await runFor(limited, () => scene.publish(1));
  assert.deepEqual([runFor(limited, () => scene.hasCapacity), scene.hasCapacity], [false, true]);
});

Deno.test("events that are refused, or that the hub will not read, make no publisher wait", async () => {
  await using scene = new Scene();
  await scene.publish(4 * MIB, "not a topic");
  assert(scene.hasCapacity);
  scene.progress.isBehind = false;
  await scene.publish(4 * MIB);
  assert(scene.hasCapacity);
});

Deno.test("no publisher waits for a hub that cannot know whether it is behind", async () => {
  await using scene = new Scene();
  scene.progress.caughtUp = undefined;
  await scene.publish(4 * MIB);
  assert(scene.hasCapacity);
});

Deno.test("a publisher waits while the bus has yet to accept 1 MiB, until half of that is left", async () => {
  await using scene = new Scene();
  const accepts: (() => void)[] = [];
  using _ = replaceMethod(scene.bus, "publishBatch", () => {
    return new Promise((resolve) => accepts.push(() => resolve([{ id: "1", time: "" }])));
  });
  const inFlight = [MIB / 4, MIB / 4, MIB / 2].map((bytes) => scene.publish(bytes));
  const waiting = scene.backpressure.waitForCapacity() ?? assert.fail("the bus has capacity");
  for (const [index, waitsOn] of [true, false, false].entries()) {
    accepts[index]();
    await inFlight[index];
    assert.equal(await isPending(waiting), waitsOn);
  }
});
