/** Reads of `event` while the subscription begins, fails or is replaced. The test decides the order. */
import assert from "node:assert/strict";
import { setImmediate } from "node:timers/promises";
import type { RawSubscribeOptions } from "../../../../lib/backends/mod.ts";
import { LiveBudget, QueuedEvent, QueuedSubscription } from "../../../../lib/core/bus/subscription/queued.ts";
import { FidEventStream } from "../../../../lib/servers/ninep/tree/event.ts";
import type { OpenMode, ReadRequest } from "../../../../lib/servers/ninep/tree/file.ts";
import { until, within } from "../../../support/deadline.ts";
import { openMode } from "../requests.ts";
import { event, ScriptedBus } from "../scripted.ts";

/** A subscription that the test begins, feeds and fails. Its position is its filter. */
class ManualSubscription extends QueuedSubscription {
  filter = "";

  override get position(): string {
    return this.filter;
  }
}

class ManualBus extends ScriptedBus {
  readonly returned: ManualSubscription[] = [];

  protected override subscribeTo([filter]: readonly string[], options: RawSubscribeOptions): ManualSubscription {
    this.asked.push(options.from);
    this.returned.push(Object.assign(new ManualSubscription(new LiveBudget(), options, () => {}), { filter }));
    return this.returned[this.returned.length - 1];
  }
}

async function openFid(mode: Partial<OpenMode> = {}) {
  const [bus, counters] = [new ManualBus(), { subscriptions: 0 }];
  const format = { formatRecord: ({ payload }: { payload: Uint8Array }) => payload, checkRequest() {} };
  const fid = await FidEventStream.open({ bus, counters }, format, { ...openMode({ read: true }), ...mode });
  return {
    bus,
    counters,
    fid,
    write: (text: string) => fid.write({ data: new TextEncoder().encode(text), done() {}, fail: assert.ifError }),
    /** Returns the text of the answer, or the message of the error. */
    read(request: Partial<ReadRequest> = {}): Promise<string> {
      const { promise, resolve } = Promise.withResolvers<string>();
      const answer = (data: Uint8Array) => resolve(new TextDecoder().decode(data));
      const fail = (error: unknown) => resolve(Object(error).message);
      fid.read({ offset: 0n, count: 100, backpressure: () => undefined, answer, fail, ...request });
      return within(promise, "the answer");
    },
    /** Waits for a subscription of the fid, and queues some events. */
    async subscription(index: number, ...payloads: string[]): Promise<ManualSubscription> {
      await until("the subscription", () => bus.returned.length > index);
      for (const payload of payloads) bus.returned[index].deliver(new QueuedEvent(event(payload)));
      return bus.returned[index];
    },
    [Symbol.dispose]: () => fid.close(),
  };
}

Deno.test("a fid takes no event while the output of its connection has backpressure", async () => {
  using file = await openFid();
  const subscribed = file.read({ count: 0 });
  (await file.subscription(0, "red")).begin();
  await subscribed;
  const drain = Promise.withResolvers<void>();
  let backpressure: Promise<void> | undefined = drain.promise;
  const answer = file.read({ backpressure: () => backpressure });
  assert.equal(await Promise.race([answer, setImmediate("pending")]), "pending");
  assert.deepEqual([file.fid.filters, file.fid.unreadTime], [[">"], event("red").time]);
  backpressure = undefined;
  drain.resolve();
  assert.equal(await answer, "red");
});

Deno.test("a fid subscribes again when its subscription has failed to begin", async () => {
  using file = await openFid();
  const failed = file.read({ count: 0 });
  (await file.subscription(0)).fail(new Error("refused"));
  assert.deepEqual([await failed, file.counters.subscriptions, file.fid.filters], ["refused", 0, undefined]);
  const answer = file.read();
  await file.subscription(1, "red");
  assert.equal(await answer, "red");
});

for (const [option, expected] of [["", "red"], [" tell=position", '{"position":"new"}\n']]) {
  for (const outcome of ["fails", "begins"]) {
    Deno.test(`a read answers only "new${option}" when that replaces a subscription as it ${outcome}`, async () => {
      using file = await openFid();
      file.write(`old${option}`);
      const answer = file.read();
      const old = await file.subscription(0);
      if (outcome === "fails") old.fail(new Error("refused"));
      else old.begin([event("stale")]);
      file.write(`new${option}`);
      const subscribed = file.read({ count: 0 });
      (await file.subscription(1, "red")).begin();
      assert.equal(await subscribed, "");
      assert.deepEqual([await answer, file.bus.asked, file.counters.subscriptions], [expected, ["now", "now"], 1]);
    });
  }
}

Deno.test("a new request begins at its own start when the subscription before it has failed", async () => {
  using file = await openFid();
  const failed = file.read();
  (await file.subscription(0)).fail(new Error("refused"));
  assert.equal(await failed, "refused");
  file.write("new");
  const answer = file.read();
  await file.subscription(1, "red");
  assert.deepEqual([await answer, file.bus.asked], ["red", ["now", "now"]]);
});

for (const [iounit, expected] of [[8192, "green"], [8193, ""]] as const) {
  Deno.test(`a 9P2000 mount with reads of ${iounit} bytes gets "${expected}" after a short answer`, async () => {
    using file = await openFid({ isCloned: true, iounit });
    const first = file.read({ count: iounit });
    await file.subscription(0, "red", "green");
    assert.deepEqual([await first, await file.read({ offset: 3n, count: iounit })], ["red", expected]);
  });
}
