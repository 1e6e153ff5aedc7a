/**
 * A soak: publishers and subscribers by every interface on one directory, while processes are killed and stopped, watch
 * events are dropped, and old events are removed. `deno task soak` ends with a table, and a line that says whether it
 * has passed. It fails if an event was lost or repeated, if a removed event was in no gap, or if a reported gap was
 * wrong. It allows only what a kill between printing an event and recording it in a cursor can cause.
 *
 * ```
 * --minutes N   for how long things go wrong (default: 10)
 * --seed N      repeats the schedule of another run (default: a new one, which is printed)
 * --old N       how many old events there are at the start (default: 10000)
 * --rate N      how many events a second are published between bursts, about (default: 150)
 * --quiet       prints no log of the faults
 * ```
 *
 * A seed always gives the same schedule, but the processes react to it at different moments. The variable OLLIE selects
 * an executable in place of the bundle, as in the tests.
 */
import { parseArgs } from "node:util";
import { freePort } from "../../tests/support/ports.ts";
import { runInterruptibly, sleep } from "../bench/interrupt.ts";
import { createTemporaryDirectory, formatThousands } from "../bench/measure.ts";
import { OldEvents } from "../bench/old_events.ts";
import { FaultInjector } from "./faults.ts";
import type { LedgerEvent } from "./ledger.ts";
import { Random } from "./random.ts";
import type { Subscriber } from "./subscriber.ts";
import { Testbed } from "./testbed.ts";
import { type Verdict, verifySubscriber } from "./verdict.ts";

/** Time between two writes to the publishers in milliseconds. */
const PUBLISH_INTERVAL_MS = 100;

/** Time without a new event at any subscriber after which no more is expected, in milliseconds. */
const IDLE_TIMEOUT_MS = 90_000;

/** Maximum number of lost events that the report names. */
const MAX_REPORTED_EVENTS = 3;

async function main(): Promise<number> {
  const { values } = parseArgs({
    options: {
      minutes: { type: "string", default: "10" },
      seed: { type: "string", default: `${Math.floor(Math.random() * 2 ** 31)}` },
      old: { type: "string", default: "10000" },
      rate: { type: "string", default: "150" },
      quiet: { type: "boolean", default: false },
    },
  });
  const seed = Number(values.seed);
  console.log(`seed ${seed}`);
  const log = (text: string) => {
    if (!values.quiet) console.log(`${formatSeconds(performance.now()).padStart(8)}  ${text}`);
  };
  using directory = createTemporaryDirectory();
  await using testbed = new Testbed(directory.path, await freePort());
  await new OldEvents(testbed.bus).growTo(Number(values.old));
  await testbed.start();
  await waitForDeliveries(testbed);
  log("all subscribers are ready");

  const start = performance.now();
  const end = start + Number(values.minutes) * 60_000;
  const faults = new FaultInjector(testbed, new Random(seed), log);
  const faultInjection = Promise.all([faults.injectUntil(end), faults.pruneUntil(end, new Random(seed + 1))]);
  await publishDuring(faultInjection, testbed, new Random(seed + 2), Number(values.rate));
  // Stop the publishers. Their queued events would otherwise be published after the check of the subscribers.
  await Promise.all([...testbed.publishers, testbed.copier].map(({ process }) => process.terminate()));
  log("no more faults: waiting for the last events");
  await waitForDeliveries(testbed);
  testbed.ledger.readSequenceNumbers();
  await testbed.ledger.scanDirectory();
  const verdicts = testbed.subscribers.map((subscriber) => verifySubscriber(subscriber, testbed.ledger, start));
  report(testbed, verdicts);
  const failures = {
    "lost": verdicts.flatMap(({ lost }) => lost).length,
    "unreported": verdicts.flatMap(({ unreported }) => unreported).length,
    "false gaps": verdicts.flatMap(({ falseGaps }) => falseGaps).length,
    "repeated": testbed.subscribers.reduce((sum, { duplicates }) => sum + duplicates, 0),
  };
  const hasPassed = Object.values(failures).every((count) => count === 0);
  const counts = Object.entries(failures).map(([kind, count]) => `${count} ${kind}`).join(", ");
  const minDelivered = formatPercent(Math.min(...verdicts.map(({ delivered, expected }) => delivered / expected)));
  console.log(
    `seed ${seed} ${hasPassed ? "passed" : "failed"}: ${counts}; each subscriber received at least ${minDelivered}`,
  );
  return hasPassed ? 0 : 1;
}

/** Makes each publisher publish a few events again and again, until the last fault has ended. */
async function publishDuring(
  faultInjection: Promise<unknown>,
  testbed: Testbed,
  random: Random,
  rate: number,
): Promise<void> {
  const maxPerTick = Math.ceil(2 * rate / testbed.publishers.length * PUBLISH_INTERVAL_MS / 1000);
  const publishTimer = setInterval(() => {
    // Do not wait: a publisher whose server is down must not delay the others.
    for (const publisher of testbed.publishers) publisher.publish(random.between(0, maxPerTick));
    testbed.ledger.readSequenceNumbers();
  }, PUBLISH_INTERVAL_MS);
  await faultInjection.finally(() => clearInterval(publishTimer));
}

/** Waits until each subscriber has received all events, or no more arrive. */
async function waitForDeliveries({ ledger, subscribers }: Testbed): Promise<void> {
  let quietSince = performance.now();
  while (performance.now() - quietSince < IDLE_TIMEOUT_MS) {
    await sleep(1000);
    await ledger.scanDirectory();
    const stored = ledger.events.filter(({ removedAfter }) => removedAfter === undefined);
    const hasAll = (subscriber: Subscriber) =>
      stored.every((event) => subscriber.received.has(event) || !subscriber.mustReceive(event));
    if (subscribers.every(hasAll)) return;
    quietSince = Math.max(quietSince, ...subscribers.map(({ lastDelivery }) => lastDelivery));
  }
}

function report(testbed: Testbed, verdicts: readonly Verdict[]): void {
  const { ledger, subscribers, publishers, copier, hub, serve9p } = testbed;
  const removed = ledger.events.filter(({ removedAfter }) => removedAfter !== undefined).length;
  const counts = [...publishers, copier].map(({ process, acknowledged }) =>
    `${process.name} ${formatThousands(acknowledged)}`
  );
  console.log(
    `\n${formatThousands(ledger.events.length)} events, of which ${formatThousands(removed)} were removed; ` +
      `acknowledged: ${counts.join(", ")}`,
  );
  const eventColumns = ["delivered", "lost", "in gaps", "unreported", "repeated", "again at kills"];
  const columns = ["subscriber", "share", ...eventColumns, "gaps", "false", "kills", "exits", "latest"];
  console.log(`\n| ${columns.join(" | ")} |\n|${" --- |".repeat(columns.length)}`);
  verdicts.forEach(({ name, expected, delivered, lost, inGaps, unreported, falseGaps }, i) => {
    const { process, maxDelayMs, duplicates, repeatedAtKills, gaps } = subscribers[i];
    const numbers = [
      ...[delivered, lost.length, inGaps, unreported.length, duplicates, repeatedAtKills],
      ...[gaps.length, falseGaps.length, process.kills, process.exits],
    ];
    const cells = [
      name,
      formatPercent(delivered / expected),
      ...numbers.map(formatThousands),
      formatSeconds(maxDelayMs),
    ];
    console.log(`| ${cells.join(" | ")} |`);
  });
  console.log(
    "\nshare: of the events that were published during the faults. Below 90 %, gaps can hide a loss: lower --rate\n" +
      "lost: not delivered, but still there at the end, or when the subscriber received a later event\n" +
      "in gaps: removed before the subscriber could receive it, and in a gap; unreported: the same, but in no gap\n" +
      "again at kills: printed just before a kill, and again after it; repeated: any other second delivery\n" +
      "latest: the longest delay of an event while no process was down. It is long if the processes need more cores than " +
      "there are",
  );
  verdicts.forEach(({ name, lost, unreported, falseGaps }, i) => {
    for (const event of lost.slice(0, MAX_REPORTED_EVENTS)) console.log(`${name}: lost ${describeEvent(event)}`);
    for (const event of unreported.slice(0, MAX_REPORTED_EVENTS)) {
      console.log(`${name}: got no gap for ${describeEvent(event)}`);
    }
    for (const { until, time, text } of falseGaps.slice(0, MAX_REPORTED_EVENTS)) {
      console.log(`${name}: reported a false gap at ${formatSeconds(time)}: ${text}`);
      if (until === undefined) continue;
      const received = subscribers[i].received.get(until);
      const delivery = received === undefined ? "not delivered" : `delivered at ${formatSeconds(received)}`;
      console.log(`  ${describeEvent(until)}, ${delivery}`);
    }
    // The reported gaps help to explain the missing ones.
    if (unreported.length === 0) return;
    for (const { until, time } of subscribers[i].gaps) {
      console.log(`${name}: got a gap at ${formatSeconds(time)} up to number ${until?.seq}`);
    }
  });
  for (const { name, kills, exits } of [hub, serve9p]) {
    console.log(`${name}: killed ${kills} times, exited by itself ${exits} times`);
  }
  for (const { name, errorLines } of [hub, serve9p, ...subscribers.map(({ process }) => process)]) {
    for (const line of errorLines) console.log(`${name} said: ${line}`);
  }
}

function describeEvent({ name, seq, appearedAt, removedAfter }: LedgerEvent): string {
  const state = removedAfter === undefined ? "still there" : `removed after ${formatSeconds(removedAfter)}`;
  return `${name}, number ${seq}, appeared at ${formatSeconds(appearedAt)}, ${state}`;
}

function formatPercent(fraction: number): string {
  return `${(fraction * 100).toFixed(1)} %`;
}

function formatSeconds(milliseconds: number): string {
  return `${(milliseconds / 1000).toFixed(1)} s`;
}

if (import.meta.main) await runInterruptibly(main);
