/** The events in flight of a link: in order, limited, and retried. */
import assert from "node:assert/strict";
import { Transfers } from "../../../lib/core/link/transfers.ts";
import { RawEvent } from "../../../lib/backends/mod.ts";
import { BusError, RefusedEventError } from "../../../mod.ts";
import { until, within } from "../../support/deadline.ts";

/** An event that calls back when it is acknowledged. */
class AcknowledgedEvent extends RawEvent {
  readonly #acknowledged: () => void;

  constructor(id: string, bytes: number, acknowledged: () => void) {
    super({ id, time: "", topic: "n", payload: new Uint8Array(bytes) });
    this.#acknowledged = acknowledged;
  }

  // deno-lint-ignore require-await -- so that what it throws is a rejection
  override async ack(): Promise<void> {
    this.#acknowledged();
  }
}

/** A target that answers when the test calls it. */
class Target {
  readonly log: string[] = [];
  readonly failures: unknown[] = [];
  /** The acknowledged events, in order. */
  readonly done: string[] = [];
  /** The calls of `publish`, in order, and functions that answer them. */
  readonly begun: {
    readonly id: string;
    readonly answer: PromiseWithResolvers<void>;
    readonly checkOrder: () => void;
  }[] = [];
  readonly transfers = new Transfers({
    target: "target",
    publish: ({ id }, checkOrder) => {
      const answer = Promise.withResolvers<void>();
      this.begun.push({ id, answer, checkOrder });
      return answer.promise;
    },
    log: (message) => this.log.push(message),
    onError: (error) => this.failures.push(error),
    onLoss: (message) => this.log.push(message),
  });

  /** Adds events with a number of bytes each. */
  add(ids: readonly string[], bytes = 0): void {
    for (const id of ids) {
      this.transfers.add(new AcknowledgedEvent(id, bytes, () => this.done.push(id)));
    }
  }

  /** Returns the calls that have not been answered. */
  get under(): string[] {
    return this.begun.map(({ id }) => id);
  }

  /** Answers the call for an event id. */
  async answer(id: string, error?: Error): Promise<void> {
    const at = this.begun.findIndex((begun) => begun.id === id);
    const [{ answer }] = this.begun.splice(at, 1);
    if (error === undefined) answer.resolve();
    else answer.reject(error);
    await new Promise((resolve) => setTimeout(resolve));
  }
}

const away = new BusError("unavailable", "it is away");

Deno.test("a link publishes events at once and acknowledges them in order, whichever the target answers first", async () => {
  const target = new Target();
  target.add(["1", "2", "3"]);
  assert.deepEqual(target.under, ["1", "2", "3"]);
  await target.answer("2");
  assert.deepEqual(target.done, []);
  await target.answer("1");
  assert.deepEqual(target.done, ["1", "2"]);
  await target.answer("3");
  assert.deepEqual(target.done, ["1", "2", "3"]);
  await within(target.transfers.drain(), "the end");
  target.transfers.close();
  assert.deepEqual([target.log, target.failures], [[], []]);
});

Deno.test("a link limits the events and the bytes in flight, but always allows one event", async () => {
  for (const [count, bytes] of [[1000, 0], [21, 100_000], [1, 3_000_000]]) {
    const target = new Target();
    let added = 0;
    const adding = (async () => {
      for (; added < 2 * count; added++) {
        if (await target.transfers.waitForCapacity()) target.add([`${added}`], bytes);
      }
    })();
    await new Promise((resolve) => setTimeout(resolve));
    assert.equal(added, count);
    await target.answer("0");
    assert.equal(added, count + 1);
    // In the end, no event waits for room.
    target.transfers.close();
    await within(adding, "the end");
  }
});

Deno.test("a link retries the first event when its target fails, and sends the others in order when it is back", async () => {
  const target = new Target();
  target.add(["1", "2", "3"]);
  await target.answer("2", away);
  target.add(["4"]);
  assert.deepEqual(target.under, ["1", "3"]);
  await target.answer("1", away);
  await target.answer("3", away);
  for (let attempt = 0; attempt < 3; attempt++) {
    await until("another attempt", () => target.begun.length > 0);
    assert.deepEqual(target.under, ["1"]);
    await target.answer("1", attempt < 2 ? away : undefined);
  }
  assert.deepEqual(target.under, ["2", "3", "4"]);
  assert.deepEqual(target.log, ["it is away; retrying until it works", "target is back"]);
  for (const id of ["4", "3", "2"]) await target.answer(id);
  assert.deepEqual(target.done, ["1", "2", "3", "4"]);
  target.transfers.close();
});

Deno.test("a link does not publish an event if an earlier one has failed meanwhile", async () => {
  const target = new Target();
  target.add(["1", "2", "3"]);
  const [, second, third] = target.begun;
  second.checkOrder();
  await target.answer("1", away);
  for (const { checkOrder } of [second, third]) assert.throws(checkOrder, BusError);
  await target.answer("2", away);
  await target.answer("3", away);
  await until("another attempt", () => target.begun.length > 0);
  const [first] = target.begun;
  first.checkOrder();
  await target.answer("1");
  assert.deepEqual(target.under, ["2", "3"]);
  for (const { checkOrder } of target.begun) checkOrder();
  target.transfers.close();
});

Deno.test("a link logs and acknowledges an event that its target refuses, and fails after another error", async () => {
  const target = new Target();
  target.add(["1", "2"]);
  await target.answer("1", new RefusedEventError("it is too long"));
  assert.deepEqual(target.log, ['the event "1" is not copied: it is too long']);
  assert.deepEqual(target.done, ["1"]);
  const fault = new TypeError("a fault");
  await target.answer("2", fault);
  assert.deepEqual(target.failures, [fault]);
  target.transfers.close();
});

Deno.test("a link fails when it cannot acknowledge an event in flight", async () => {
  const target = new Target();
  const full = new BusError("failed", "the disk is full");
  const event = new AcknowledgedEvent("1", 0, () => {
    throw full;
  });
  target.transfers.add(event);
  await target.answer("1");
  assert.deepEqual(target.failures, [full]);
  target.transfers.close();
});

Deno.test("a closed link acknowledges no event", async () => {
  const target = new Target();
  target.add(["1"]);
  const settled = target.transfers.drain();
  target.transfers.close();
  await within(settled, "the end");
  await target.answer("1");
  assert.deepEqual(target.done, []);
});
