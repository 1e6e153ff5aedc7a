/**
 * A soak: publishers and subscribers by every interface on one directory, while processes are killed and stopped, watch
 * events are dropped, and old events are removed. `deno task soak` ends with a table, and a line that says whether it
 * has passed. It fails if an event was lost, if a removed event was in no gap, or if a reported gap was wrong.
 *
 * ```
 * --minutes N   for how long things go wrong (default: 10)
 * --seed N      repeats the schedule of another run (default: a new one, which is printed)
 * --old N       how many old events there are at the start (default: 40000)
 * --rate N      how many events a second are published between bursts, about (default: 300)
 * --quiet       prints no log of the faults
 * ```
 *
 * A seed always gives the same schedule, but the processes react to it at different moments. The variable OLLIE selects
 * another `ollie` than the source, see `ollie.ts`.
 */
import { parseArgs } from "node:util";
import { OldEvents } from "./lateness/old_events.ts";
import { runInterruptibly, sleep } from "./interrupt.ts";
import { temporaryDirectory, thousands } from "./measure.ts";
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
      old: { type: "string", default: "40000" },
      rate: { type: "string", default: "300" },
      quiet: { type: "boolean", default: false },
    },
  });
  const seed = Number(values.seed);
  console.log(`seed ${seed}`);
  const log = (text: string) => {
    if (!values.quiet) console.log(`${seconds(performance.now()).padStart(8)}  ${text}`);
  };
  using directory = temporaryDirectory();
  await using scene = new Scene(directory.path);
  await new OldEvents(scene.bus).growTo(Number(values.old));
  await scene.ledger.list();
  await scene.start();
  log("all subscribers are ready");

  const end = performance.now() + Number(values.minutes) * 60_000;
  const faults = new Faults(scene, new Random(seed), log);
  await Promise.all([
    faults.until(end),
    faults.pruneUntil(end, new Random(seed + 1)),
    publishUntil(end, scene, new Random(seed + 2), Number(values.rate)),
  ]);
  // Stop the publishers. Their queued events would otherwise be published after the check of the subscribers.
  await Promise.all([...scene.publishers, scene.copier].map(({ process }) => process.end()));
  log("no more faults: waiting for the last events");
  await settle(scene);
  await scene.ledger.list();
  const verdicts = scene.subscribers.map((subscriber) => judge(subscriber, scene.ledger));
  report(scene, verdicts);
  const lost = verdicts.flatMap(({ lost }) => lost).length;
  const untold = verdicts.flatMap(({ untold }) => untold).length;
  const wrong = verdicts.flatMap(({ falseGaps }) => falseGaps).length;
  const hasPassed = lost + untold + wrong === 0;
  console.log(`seed ${seed} ${hasPassed ? "passed" : "failed"}: ${lost} lost, ${untold} untold, ${wrong} false gaps`);
  return hasPassed ? 0 : 1;
}

/** Makes each publisher publish a few events again and again. */
async function publishUntil(end: number, { publishers }: Scene, random: Random, rate: number): Promise<void> {
  const most = Math.ceil(2 * rate / publishers.length * TICK_MS / 1000);
  while (performance.now() < end) {
    await sleep(TICK_MS);
    // Do not wait: a publisher whose server is down must not delay the others.
    for (const publisher of publishers) publisher.publish(random.between(0, most));
  }
}

/** Waits until each subscriber has received all events, or no more arrive. */
async function settle({ ledger, subscribers }: Scene): Promise<void> {
  let quietSince = performance.now();
  while (performance.now() - quietSince < QUIET_MS) {
    await sleep(1000);
    await ledger.list();
    if (subscribers.every((subscriber) => hasAll(subscriber, ledger.events))) return;
    quietSince = Math.max(quietSince, ...subscribers.map(({ lastDelivery }) => lastDelivery));
  }
}

function hasAll(subscriber: Subscriber, events: readonly KnownEvent[]): boolean {
  const { owedSince, options } = subscriber;
  return events.every(({ topic, appeared, removedAfter }, number) => {
    return removedAfter !== undefined || appeared < owedSince || !options.wants(topic) ||
      subscriber.timesDelivered(number) > 0;
  });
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
  const heads = ["subscriber", "delivered", "lost", "doubled", "again at kills", "in gaps", "late", "untold", "unseen"];
  const gaps = ["gaps true", "repeated", "false"];
  const columns = [...heads, ...gaps, "latest", "kills", "exits"];
  console.log(`\n| ${columns.join(" | ")} |\n|${" --- |".repeat(columns.length)}`);
  verdicts.forEach((verdict, i) => {
    const { process, latest } = subscribers[i];
    const numbers = [
      ...[verdict.delivered, verdict.lost.length, verdict.doubled, verdict.repeatedAtKills, verdict.gone],
      verdict.late,
      ...[verdict.untold.length, verdict.unseen, verdict.trueGaps, verdict.repeatedGaps, verdict.falseGaps.length],
    ];
    const cells = [verdict.name, ...numbers.map(thousands), seconds(latest)];
    console.log(`| ${[...cells, process.kills, process.exits].join(" | ")} |`);
  });
  console.log(
    "\nAn event is missed if the subscriber received others that were published ten seconds later, but not this one.\n" +
      "A copied file with an old name is not such a later event: a subscriber that resumes receives it first.\n" +
      "lost: missed before its removal, or still there at the end, and in no gap\n" +
      "late: missed before its removal, and in a gap\n" +
      "in gaps: removed before the subscriber could receive it, and in a gap; untold: the same, but in no gap\n" +
      "unseen: copied with an old name while the subscriber or its server was down, and removed before its return\n" +
      "latest: the longest delay of an event while no process was down. It is long if the processes need more cores than " +
      "there are",
  );
  verdicts.forEach(({ name, lost, untold, falseGaps }, i) => {
    for (const event of lost.slice(0, MAX_NAMED)) {
      const fate = event.removedAfter === undefined ? "is there" : "was removed after later events had been delivered";
      console.log(`${name}: lost ${event.name}, which appeared at ${seconds(event.appeared)} and ${fate}`);
    }
    for (const { name: event } of untold.slice(0, MAX_NAMED)) console.log(`${name}: got no gap for ${event}`);
    for (const { after, until, time } of falseGaps.slice(0, MAX_NAMED)) {
      console.log(`${name}: reported a false gap at ${seconds(time)}, after ${after ?? "the start"} up to ${until}`);
      const number = ledger.note(until);
      const { appeared, removedAfter } = ledger.events[number];
      const received = subscribers[i].copiesReceived.get(until);
      console.log(
        `  that event appeared at ${seconds(appeared)}, ` +
          `${removedAfter === undefined ? "is there" : `was removed after ${seconds(removedAfter)}`}, ` +
          `and was delivered ${subscribers[i].timesDelivered(number)} times` +
          (received === undefined ? "" : `, first at ${seconds(received)}`),
      );
    }
    // The reported gaps help to explain the missing ones.
    if (untold.length === 0) return;
    for (const { after, until } of subscribers[i].gaps.slice(0, MAX_NAMED)) {
      console.log(`${name}: got a gap after ${after ?? "the start"} up to ${until}`);
    }
  });
  for (const { name, kills, exits } of [hub, serve9p]) {
    console.log(`${name}: killed ${kills} times, exited by itself ${exits} times`);
  }
  for (const { name, complaints } of [hub, serve9p, ...subscribers.map(({ process }) => process)]) {
    for (const line of complaints) console.log(`${name} said: ${line}`);
  }
}

function seconds(milliseconds: number): string {
  return `${(milliseconds / 1000).toFixed(1)} s`;
}

if (import.meta.main) await runInterruptibly(main);
