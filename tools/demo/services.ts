/**
 * The made-up services of the demo: a shop, a chat, agents, sensors and a build. Each repeats the same events, at a
 * rate that rises and falls.
 *
 * @module
 */
import type { Bus } from "../../mod.ts";

/** Time after a failed payment until the shop reminds the customer, in milliseconds. */
const REMINDER_DELAY_MS = 180_000;

/**
 * Runs all services.
 *
 * @returns a promise that never resolves, and rejects if an event cannot be published
 */
export async function runServices(bus: Bus): Promise<never> {
  await Promise.all([
    bus.publish("stock.check", { warehouse: "hall-1" }, { cron: "* * * * *", timeZone: "UTC" }),
    bus.publish("report.sales", { period: "day" }, { cron: "0 6 * * 1-5", timeZone: "Europe/Berlin" }),
    scheduleReminder(bus, "o-10000"),
    ...Array.from({ length: 8 }, () => simulateCustomer(bus)),
    ...["conv-123", "conv-204", "conv-311"].map((id) => simulateConversation(bus, id)),
    ...["a81f", "c20e", "77d1"].map((id) => simulateSession(bus, id)),
    simulateSensor(bus, "hall-1", 19.5),
    simulateSensor(bus, "hall-2", 22),
    simulateBuilds(bus),
  ]);
  throw new Error("a service has ended, although it should run forever");
}

async function simulateCustomer(bus: Bus): Promise<never> {
  for (;;) {
    await sleepWithJitter(3000);
    const order = `o-${10_000 + randomInt(90_000)}`;
    const total = (500 + randomInt(9000)) / 100;
    await bus.publish("order.created", { order, items: 1 + randomInt(5), total, currency: "EUR" });
    await sleepWithJitter(900);
    if (randomInt(12) === 0) {
      await bus.publish("payment.failed", { order, reason: pickRandom("card expired", "limit reached") });
      await scheduleReminder(bus, order);
      continue;
    }
    await bus.publish("payment.settled", { order, provider: pickRandom("card", "transfer"), ms: 80 + randomInt(200) });
    await sleepWithJitter(2500);
    await bus.publish("order.shipped", { order, parcels: 1 + randomInt(2) });
  }
}

function scheduleReminder(bus: Bus, order: string): Promise<unknown> {
  return bus.publish("payment.reminder", { order }, { delayMs: REMINDER_DELAY_MS });
}

async function simulateConversation(bus: Bus, id: string): Promise<never> {
  for (;;) {
    for (
      const [from, text] of [
        ["ana", "Is the new release out?"],
        ["ben", "The build is running."],
        ["ana", "Ping me when it is done?"],
        ["ben", "Will do."],
        ["chi", "I can look at the logs."],
        ["ben", "All green!"],
        ["ana", "Thank you both."],
      ]
    ) {
      await sleepWithJitter(2200);
      await bus.publish(`message.sent:${id}`, { from, text });
    }
  }
}

async function simulateSession(bus: Bus, id: string): Promise<never> {
  for (let step = 1;; step++) {
    await bus.publish(`session.${id}.state`, "planning");
    await sleepWithJitter(1500);
    await bus.publish(`session.${id}.state`, "working");
    for (let agent = 0; agent < 3; agent++) {
      await bus.publish(`session.${id}.agent.${agent}.state`, {
        state: pickRandom("reading", "writing", "testing"),
        step,
      });
      await sleepWithJitter(900);
    }
    await bus.publish(`session.${id}.state`, "idle");
    await sleepWithJitter(3000);
  }
}

async function simulateSensor(bus: Bus, location: string, celsius: number): Promise<never> {
  for (let temperature = celsius;;) {
    await sleepWithJitter(1100);
    // The temperature changes at random, but not far.
    temperature += (Math.random() - 0.5) / 2 + (celsius - temperature) / 20;
    await bus.publish(`sensor.${location}.temperature`, Number(temperature.toFixed(1)));
  }
}

async function simulateBuilds(bus: Bus): Promise<never> {
  for (;;) {
    for (const line of ["compiling 118 files", "running 94 tests", "ok | 94 passed | 0 failed (12s)", "uploading"]) {
      await bus.publish("build.main.log", line);
      await sleepWithJitter(1600);
    }
    await bus.publish("deploy.staging", { version: `2.${randomInt(40)}.0`, ok: true });
    await sleepWithJitter(6000);
  }
}

/** Waits for about a number of milliseconds. The time is longer in quiet phases, and shorter once a minute. */
async function sleepWithJitter(milliseconds: number): Promise<void> {
  const seconds = Date.now() / 1000;
  const pace = 1 + Math.sin(seconds / 9) / 2 + (seconds % 60 < 6 ? 1.5 : 0);
  const delay = milliseconds * (0.5 + Math.random()) / pace;
  await new Promise((resolve) => setTimeout(resolve, delay));
}

function randomInt(limit: number): number {
  return Math.floor(Math.random() * limit);
}

function pickRandom(...choices: readonly string[]): string {
  return choices[randomInt(choices.length)];
}
