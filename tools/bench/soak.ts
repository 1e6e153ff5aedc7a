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
 * another `ollie` than the source, see `ollie.ts`.
 */
import { parseArgs } from "node:util";
import { freePort } from "../../tests/support/ports.ts";
import { runInterruptibly, sleep } from "./interrupt.ts";
import { temporaryDirectory, thousands } from "./measure.ts";
import { OldEvents } from "./old_events.ts";
import { Faults } from "./soak/faults.ts";
import type { KnownEvent } from "./soak/ledger.ts";
import { Random } from "./soak/random.ts";
import { Scene } from "./soak/scene.ts";
import type { Subscriber } from "./soak/subscriber.ts";
import { judge, type Verdict } from "./soak/verdict.ts";

/** Time between two writes to the publishers in milliseconds. */
const TICK_MS = 100;

/** Time without a new event at any subscriber after which no more is expected, in milliseconds. */
const QUIET_MS = 90_000;

/** Maximum number of lost events that the report names. */
const MAX_NAMED = 3;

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
    if (!values.quiet) console.log(`${seconds(performance.now()).padStart(8)}  ${text}`);
  };
  using directory = temporaryDirectory();
  await using scene = new Scene(directory.path, await freePort());
  await new OldEvents(scene.bus).growTo(Number(values.old));
  await scene.start();
  await settle(scene);
  log("all subscribers are ready");

  const start = performance.now();
  const end = start + Number(values.minutes) * 60_000;
  const faults = new Faults(scene, new Random(seed), log);
  const faulting = Promise.all([faults.until(end), faults.pruneUntil(end, new Random(seed + 1))]);
  await publishDuring(faulting, scene, new Random(seed + 2), Number(values.rate));
  // Stop the publishers. Their queued events would otherwise be published after the check of the subscribers.
  await Promise.all([...scene.publishers, scene.copier].map(({ process }) => process.end()));
  log("no more faults: waiting for the last events");
  await settle(scene);
  scene.ledger.readOrder();
  await scene.ledger.list();
  const verdicts = scene.subscribers.map((subscriber) => judge(subscriber, scene.ledger, start));
  report(scene, verdicts);
  const failures = {
    "lost": verdicts.flatMap(({ lost }) => lost).length,
    "unreported": verdicts.flatMap(({ unreported }) => unreported).length,
    "false gaps": verdicts.flatMap(({ falseGaps }) => falseGaps).length,
    "repeated": scene.subscribers.reduce((sum, { doubled }) => sum + doubled, 0),
  };
  const hasPassed = Object.values(failures).every((count) => count === 0);
  const counts = Object.entries(failures).map(([what, count]) => `${count} ${what}`).join(", ");
  const least = percent(Math.min(...verdicts.map(({ delivered, owed }) => delivered / owed)));
  console.log(`seed ${seed} ${hasPassed ? "passed" : "failed"}: ${counts}; each subscriber received at least ${least}`);
  return hasPassed ? 0 : 1;
}

/** Makes each publisher publish a few events again and again, until the last fault has ended. */
async function publishDuring(faulting: Promise<unknown>, scene: Scene, random: Random, rate: number): Promise<void> {
  const most = Math.ceil(2 * rate / scene.publishers.length * TICK_MS / 1000);
  const ticks = setInterval(() => {
    // Do not wait: a publisher whose server is down must not delay the others.
    for (const publisher of scene.publishers) publisher.publish(random.between(0, most));
    scene.ledger.readOrder();
  }, TICK_MS);
  await faulting.finally(() => clearInterval(ticks));
}

/** Waits until each subscriber has received all events, or no more arrive. */
async function settle({ ledger, subscribers }: Scene): Promise<void> {
  let quietSince = performance.now();
  while (performance.now() - quietSince < QUIET_MS) {
    await sleep(1000);
    await ledger.list();
    const stored = ledger.events.filter(({ removedAfter }) => removedAfter === undefined);
    const hasAll = (subscriber: Subscriber) =>
      stored.every((event) => subscriber.received.has(event) || !subscriber.isOwed(event));
    if (subscribers.every(hasAll)) return;
    quietSince = Math.max(quietSince, ...subscribers.map(({ lastDelivery }) => lastDelivery));
  }
}

function report(scene: Scene, verdicts: readonly Verdict[]): void {
  const { ledger, subscribers, publishers, copier, hub, serve9p } = scene;
  const removed = ledger.events.filter(({ removedAfter }) => removedAfter !== undefined).length;
  console.log(
    `\n${thousands(ledger.events.length)} events, of which ${thousands(removed)} were removed; acknowledged: ` +
      [...publishers, copier].map(({ process, acknowledged }) => `${process.name} ${thousands(acknowledged)}`).join(
        ", ",
      ),
  );
  const ofEvents = ["delivered", "lost", "in gaps", "unreported", "repeated", "again at kills"];
  const columns = ["subscriber", "share", ...ofEvents, "gaps", "false", "kills", "exits", "latest"];
  console.log(`\n| ${columns.join(" | ")} |\n|${" --- |".repeat(columns.length)}`);
  verdicts.forEach(({ name, owed, delivered, lost, gone, unreported, falseGaps }, i) => {
    const { process, latest, doubled, repeatedAtKills, gaps } = subscribers[i];
    const numbers = [
      ...[delivered, lost.length, gone, unreported.length, doubled, repeatedAtKills],
      ...[gaps.length, falseGaps.length, process.kills, process.exits],
    ];
    console.log(`| ${[name, percent(delivered / owed), ...numbers.map(thousands), seconds(latest)].join(" | ")} |`);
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
    for (const event of lost.slice(0, MAX_NAMED)) console.log(`${name}: lost ${history(event)}`);
    for (const event of unreported.slice(0, MAX_NAMED)) console.log(`${name}: got no gap for ${history(event)}`);
    for (const { until, time, text } of falseGaps.slice(0, MAX_NAMED)) {
      console.log(`${name}: reported a false gap at ${seconds(time)}: ${text}`);
      if (until === undefined) continue;
      const received = subscribers[i].received.get(until);
      console.log(
        `  ${history(until)}, ${received === undefined ? "not delivered" : `delivered at ${seconds(received)}`}`,
      );
    }
    // The reported gaps help to explain the missing ones.
    if (unreported.length === 0) return;
    for (const { until, time } of subscribers[i].gaps) {
      console.log(`${name}: got a gap at ${seconds(time)} up to number ${until?.seq}`);
    }
  });
  for (const { name, kills, exits } of [hub, serve9p]) {
    console.log(`${name}: killed ${kills} times, exited by itself ${exits} times`);
  }
  for (const { name, complaints } of [hub, serve9p, ...subscribers.map(({ process }) => process)]) {
    for (const line of complaints) console.log(`${name} said: ${line}`);
  }
}

function history({ name, seq, appeared, removedAfter }: KnownEvent): string {
  const fate = removedAfter === undefined ? "still there" : `removed after ${seconds(removedAfter)}`;
  return `${name}, number ${seq}, appeared at ${seconds(appeared)}, ${fate}`;
}

function percent(share: number): string {
  return `${(share * 100).toFixed(1)} %`;
}

function seconds(milliseconds: number): string {
  return `${(milliseconds / 1000).toFixed(1)} s`;
}

if (import.meta.main) await runInterruptibly(main);
