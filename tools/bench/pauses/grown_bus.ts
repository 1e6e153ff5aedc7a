/** The bus and the tokens of a service that has grown in every way. */
import { SqliteBus } from "../../../lib/backends/mod.ts";
import { formatEpochMs } from "../../../lib/platform/time/clock.ts";
import { buildBus } from "../aged.ts";

/** Events of the year-old bus before its prune. With those of the dead jobs, 700,000 stay. */
const AGED_EVENTS = 760_000;
const REMINDERS = 200_000;
const DEAD_JOBS = 50_000;
const GROUPS = 500;
const TOKENS = 30_000;
const BATCH_SIZE = 1000;
const DAY_MS = 86_400_000;

/** The tokens with which the benchmark calls the hub. Each is also the name of its user. */
export const CALLERS = {
  full: "pub=> sub=> work=* link",
  restricted: "pub=mail:* pub=remind:* schedule=remind:* sub=mail:* sub=remind:* sub=order.> sub=*.*.* work=*",
};

/** Writes `bus.db` and `tokens` into a directory. */
export async function buildGrownBus(directory: string): Promise<void> {
  await buildBus(`${directory}/bus.db`, AGED_EVENTS);
  await using bus = new SqliteBus(`${directory}/bus.db`, { sync: false });
  await addReminders(bus);
  await addDeadJobs(bus);
  await addGroups(bus);
  const devices = Array.from({ length: TOKENS }, (_, i) => `secret${i} device${i} pub=device.${i}.> sub=all.>\n`);
  const callers = Object.entries(CALLERS).map(([name, permissions]) => `${name} ${name} ${permissions}\n`);
  Deno.writeTextFileSync(`${directory}/tokens`, [...callers, ...devices].join(""), { mode: 0o600 });
}

/** Calls a function for each number below a count, a thousand at a time. */
export async function runInBatches(count: number, run: (i: number) => Promise<unknown>): Promise<void> {
  for (let first = 0; first < count; first += BATCH_SIZE) {
    await Promise.all(Array.from({ length: Math.min(BATCH_SIZE, count - first) }, (_, i) => run(first + i)));
  }
}

/** Each caller has scheduled half of the reminders. They are due on a hundred days, so thousands share a time. */
function addReminders(bus: SqliteBus): Promise<void> {
  const now = Date.now();
  return runInBatches(REMINDERS, (i) =>
    bus.publish(`remind:${i}`, "hello", {
      key: "reminder",
      due: formatEpochMs(now + (100 + (i >> 1) % 100) * DAY_MS),
      headers: { "published-by": i % 2 === 0 ? "full" : "restricted" },
    }));
}

async function addDeadJobs(bus: SqliteBus): Promise<void> {
  await runInBatches(DEAD_JOBS, (i) => bus.publish(`mail:${i}`, "hello"));
  await using jobs = bus.work("mail", "mail:*", { sync: false });
  await runInBatches(DEAD_JOBS, async () => await (await jobs.next()).value?.fail("the mail server is down"));
}

/** The group `orders` has all orders as its backlog. The others have caught up. */
async function addGroups(bus: SqliteBus): Promise<void> {
  for (let i = 0; i < GROUPS; i++) {
    await using jobs = i === 0 ? bus.work("orders", "order.>") : bus.work(`g${i}`, `tenant.${i}.>`, { from: "now" });
    await jobs.ready;
  }
}
