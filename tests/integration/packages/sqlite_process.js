/** A program that uses a bus of the installed package. Arguments: its role, the bus, and its name. */
import process from "node:process";

const [role, address, name] = process.argv.slice(2);

if (role === "answer") {
  // Ollie captures the timers when it loads.
  const { setInterval } = globalThis;
  globalThis.setInterval = (callback) => setInterval(callback, 3_600_000);
}
const { openBus } = await import("@ollie/ollie");

const ROLES = {
  /** Publishes without end, eight at a time, and prints each acknowledged payload. */
  publish(bus) {
    let count = 0;
    return Promise.all(Array.from({ length: 8 }, async () => {
      for (;;) {
        const payload = `${name}-${count++}`;
        await bus.publish("n", payload);
        console.log(payload);
      }
    }));
  },

  /** Prints the payload of each job before it is acknowledged. */
  work: (bus) =>
    bus.work("g", "n", (job) => console.log(job.text()), { concurrency: 8, retries: 100, backoffMs: [1, 1] }).closed,

  /** Prints the attempt of one job, and never finishes it. */
  hold: (bus) =>
    bus.work("g", "n", (job) => new Promise(() => console.log(job.attempt)), { retries: 100, backoffMs: [1, 1] })
      .closed,

  /** Answers each ping. It never polls, so only the signal of another process can wake it. */
  async answer(bus) {
    const events = bus.subscribe(["ping", "pong"]);
    await events.ready;
    console.log("ready");
    for await (const event of events) {
      if (event.topic === "ping") await bus.publish("pong", "");
      else console.log("pong");
    }
  },

  /** Prints the events after a cursor, whose file is the name. */
  async resume(bus) {
    for await (const event of bus.subscribe("n", { from: "start", cursor: name })) console.log(event.text());
  },

  /** Prints each acknowledged payload. On the way, it reads the database with another copy of SQLite. */
  async query(bus) {
    const { default: Database } = await import("better-sqlite3");
    for (let number = 0; number < 100; number++) {
      await bus.publish("n", `${number}`);
      console.log(number);
      if (number !== 10) continue;
      const database = new Database(address.slice("sqlite:".length));
      database.prepare("SELECT count(*) FROM events").get();
      database.close();
    }
  },

  /** Backs up 100 events into the file that is the name, and publishes more meanwhile. */
  async backUp(bus) {
    let count = 0;
    while (count < 100) await bus.publish("n", `${count++}`);
    let isCopying = true;
    const backup = bus.backup(name).finally(() => isCopying = false);
    while (isCopying) await bus.publish("n", `${count++}`);
    await backup;
    console.log("saved");
  },

  /** Publishes an empty event, and exits without closing the bus. */
  async forget(bus) {
    await bus.publish("n", "");
  },
};

try {
  await ROLES[role](await openBus(address));
} catch (error) {
  console.log(`${error.code}: ${error.message}`);
}
