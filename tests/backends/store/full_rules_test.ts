/** Retention rules that unfinished jobs fill, on each store. */
import assert from "node:assert/strict";
import { mock } from "node:test";
import { DirectoryBus, HubBus, SqliteBus } from "../../../lib/backends/mod.ts";
import type { RawPublishOptions } from "../../../lib/core/bus/bus.ts";
import { serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { serveNtfy } from "../../../lib/servers/ntfy/serve.ts";
import type { PrunePolicy } from "../../../mod.ts";
import { until } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** A bus with the group `invoices` on the topics `job:*`. */
class Fixture implements AsyncDisposable {
  readonly bus: DirectoryBus | SqliteBus;
  readonly log: string[] = [];
  readonly #store: typeof DirectoryBus | typeof SqliteBus;
  readonly #resources = new AsyncDisposableStack();
  readonly path = `${this.#resources.use(temporaryDirectory()).path}/bus`;

  constructor(store: typeof DirectoryBus | typeof SqliteBus) {
    this.#store = store;
    this.bus = this.#resources.use(new store(this.path, { sync: false }));
  }

  /** Publishes events, and ends their jobs. */
  async addJobs(
    topic: string,
    count: number,
    outcome: "fail" | "ack",
    payload = "",
    options?: RawPublishOptions,
  ): Promise<void> {
    await using jobs = this.bus.work("invoices", "job:*", { retries: 0 });
    await jobs.ready;
    for (let i = 0; i < count; i++) {
      await this.bus.publish(topic, payload, options);
      await (await jobs.next()).value?.[outcome]();
    }
  }

  /** Opens the store with retention, and waits for its first warning. Each run has one, since jobs hold events. */
  async limit(retention: PrunePolicy): Promise<DirectoryBus | SqliteBus> {
    this.log.length = 0;
    const limited = this.#resources.use(new this.#store(this.path, { retention, log: (line) => this.log.push(line) }));
    await until("the first run", () => this.log.length > 0);
    return limited;
  }

  /** Returns the topics that are full under a policy. */
  async selectFull(policy: PrunePolicy, ...topics: string[]): Promise<string[]> {
    await using limited = await this.limit(policy);
    return topics.filter((topic) => limited.upkeep.findFullRule(topic) !== undefined);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#resources.disposeAsync();
  }
}

/** Stops `Date.now` at a time, until the result is disposed. */
function setClock(time: number): Disposable {
  const now = mock.method(Date, "now", () => time);
  return { [Symbol.dispose]: () => now.mock.restore() };
}

function test(name: string, run: (fixture: Fixture) => Promise<void>): void {
  for (const store of [DirectoryBus, SqliteBus]) {
    Deno.test(`${store.name}: ${name}`, async () => {
      await using fixture = new Fixture(store);
      await run(fixture);
    });
  }
}

test("servers refuse restricted users while dead jobs fill a rule", async (fixture) => {
  await fixture.addJobs("job:1", 5, "fail");
  const bus = await fixture.limit({ rules: [{ filter: "other" }, { keep: 2 }] });
  const { log } = fixture;
  const tokens = await Tokens.parse("1 eve pub=>\n2 admin all");
  await using hub = await serveHub(bus, { port: 0, tokens, dashboard: false });
  await using ntfy = await serveNtfy(bus, { port: 0, tokens });
  await using eve = new HubBus(hub.url, { token: "1" });
  await using admin = new HubBus(hub.url, { token: "2" });

  const message =
    / cannot publish "job:2": the retention limit keep=2 is reached, and jobs prevent pruning; retry later, or ask the operator$/;
  await assert.rejects(eve.publish("job:2", ""), { code: "overloaded", message });
  for (const url of [`${hub.url}/pub/news`, `${ntfy.url}/news`]) {
    const response = await fetch(url, { method: "POST", headers: { authorization: "Bearer 1" }, body: "x" });
    assert.equal(response.status, 429, await response.text());
  }
  await eve.publish("other", "");
  await admin.publish("news", "");
  assert(bus.upkeep.isBehind);
  assert.equal(log.length, 1);
  assert.match(
    log[0],
    /rule topic=>,keep=2 has reached its limit.* dead jobs of the group invoices .*"ollie jobs drop -g invoices /,
  );
});

test("a rule has room again after its dead jobs are dropped, without a new event", async (fixture) => {
  const { bus } = fixture;
  await fixture.addJobs("job:1", 5, "fail");
  // A directory that has changed lately is pruned again anyway.
  using _ = setClock(Date.now() + 60_000);
  const { upkeep } = await fixture.limit({ keep: 2 });
  assert(upkeep.findFullRule("job:1"));
  const fullAt = performance.now();
  await bus.groups.drop("invoices");
  await until("room", () => upkeep.findFullRule("job:1") === undefined);
  assert(performance.now() - fullAt < 50_000, "before the check for expired events, which runs each minute");
});

test("a rule is full only once the held events beyond its limit exceed that limit", async (fixture) => {
  await fixture.addJobs("job:1", 6, "fail");
  assert.deepEqual(await fixture.selectFull({ olderThanMs: 0 }, "job:1"), []);
  assert.deepEqual(await fixture.selectFull({ keep: 3 }, "job:1"), []);
  assert.deepEqual(await fixture.selectFull({ filter: "job:*", keep: 2 }, "job:2", "other"), ["job:2"]);
  assert.deepEqual(await fixture.selectFull({ keepPerTopic: 2 }, "job:1", "job:2"), ["job:1"]);
  const limited = await fixture.limit({ keep: 2 });
  await limited.close();
  assert.equal(limited.upkeep.findFullRule("job:1"), undefined, "a closed retention refuses nothing");
});

test("the jobs of one rule or topic do not fill another", async (fixture) => {
  const topics = ["job:1", "job:2", "job:3"];
  for (const [topic, count] of [["job:1", 4], ["job:2", 5], ["job:3", 4]] as const) {
    await fixture.addJobs(topic, count, "fail");
  }
  assert.deepEqual(await fixture.selectFull({ keepPerTopic: 2 }, ...topics), ["job:2"]);
  const rules = [{ filter: "job:1", keep: 2 }, { filter: "job:2", keep: 2 }, { keep: 9, maxBytes: 300 }];
  assert.deepEqual(await fixture.selectFull({ rules }, ...topics), ["job:2", "job:3"]);
  const named = fixture.log.map((line) => /retention rule (\S+)/.exec(line)?.[1]);
  assert.deepEqual(named, ["topic=job:2,keep=2", "topic=>,max-bytes=300"]);
});

test("an event that hides another counts as held only if a job holds that one", async (fixture) => {
  await fixture.addJobs("job:1", 1, "fail");
  await fixture.bus.publish("valve", "open", { headers: { retain: "true" } });
  for (const topic of ["valve", "other"]) await fixture.bus.publish(topic, "");
  assert.deepEqual(await fixture.selectFull({ keep: 1 }, "job:1"), []);
});

test("the warning names the jobs that hold the most events", async (fixture) => {
  await fixture.addJobs("job:1", 1, "fail");
  for (let i = 0; i < 4; i++) await fixture.bus.publish("job:1", "");
  using _ = setClock(Date.now() + 11_000);
  await fixture.limit({ keep: 2 });
  assert.match(fixture.log[0], /waiting jobs of the group invoices /);
});

test("waiting jobs fill a rule only after ten seconds", async (fixture) => {
  const { bus, log } = fixture;
  await fixture.addJobs("job:1", 0, "ack");
  for (let i = 0; i < 5; i++) {
    const { id } = await bus.publish("job:1", "");
    // A copy of a file can keep an old time.
    if (bus instanceof DirectoryBus) Deno.utimeSync(`${fixture.path}/events/${id}`, 0, 0);
  }
  {
    using _ = setClock(Date.now() + 1);
    assert.deepEqual(await fixture.selectFull({ keep: 1 }, "job:1"), []);
  }
  using _ = setClock(Date.now() + 11_000);
  assert.deepEqual(await fixture.selectFull({ keep: 1 }, "job:1"), ["job:1"]);
  assert.match(log[0], /waiting jobs of the group invoices .*"ollie jobs remove-filter -e FILTER -g invoices /);
  assert.doesNotMatch(log[0], /delete/);
  await bus.groups.pause("invoices");
  assert.deepEqual(await fixture.selectFull({ keep: 1 }, "job:1"), ["job:1"]);
  assert.match(log[0], /paused group invoices .*"ollie jobs resume -g invoices /);
});

for (
  const [kind, first, second] of [
    ["latest", {}, {}],
    ["retained", { headers: { retain: "true" } }, { headers: { retain: "true" } }],
    ["expired", {}, { ttlMs: 30_000 }],
  ] as const
) {
  test(`large ${kind} events that stay behind small dead jobs fill a rule`, async (fixture) => {
    for (const topic of ["job:1", "job:2", "job:3", "job:4"]) {
      await fixture.addJobs(topic, 1, "fail", "x", first);
      await fixture.addJobs(topic, 1, "ack", "x".repeat(6000), second);
    }
    using _ = setClock(Date.now() + 60_000);
    assert.deepEqual(await fixture.selectFull({ maxBytes: 10_000 }, "job:5"), ["job:5"]);
  });
}
