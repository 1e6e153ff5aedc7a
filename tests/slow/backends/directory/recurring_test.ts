/** Recurring events with real processes: races, kills, and the modules that a process loads. */
import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { getBundleArguments } from "../../../../tools/release/program.ts";
import { listNames, readPayloads } from "../../../backends/directory/bus_files.ts";
import { BUNDLE } from "../../../support/bundle.ts";
import { until } from "../../../support/deadline.ts";
import { OLLIE, Running, startListening, succeed } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/** Adds yearly events whose occurrences have been missed since 1970. Returns their payloads. */
async function addMissed(path: string, count: number): Promise<string[]> {
  await using bus = new DirectoryBus(path, { clock: () => 0n });
  const payloads = Array.from({ length: count }, (_, number) => String(number).padStart(3, "0"));
  for (const payload of payloads) await bus.publish("n", payload, { cron: "@yearly", headers: { a: "b" } });
  return payloads;
}

Deno.test("processes that race and are killed publish each occurrence once", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const payloads = await addMissed(path, 100);
  for (const count of [10, 40]) {
    await using processes = new AsyncDisposableStack();
    for (let i = 0; i < 3; i++) processes.use(new Running([...OLLIE, "tick", path]));
    await until(`${count} events`, () => listNames(path).length >= count);
  }
  await Promise.all([succeed("tick", path), succeed("tick", path)]);
  assert.deepEqual(readPayloads(path).sort(), payloads);
});

Deno.test("ollie hub publishes occurrences, and serves ollie pub --cron and ollie later", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await addMissed(path, 1);
  const { running, address } = await startListening("hub", ["--listen", "127.0.0.1:0", path]);
  await using _hub = running;
  await until("the occurrence", () => listNames(path).length === 1);
  const url = address.replace("http", "ws");
  const id = (await succeed("pub", "-v", "--cron", "0 3 1 1 *", "--tz", "Asia/Tokyo", "-d", "", url, "a")).trim();
  assert((await succeed("later", url)).includes(`-12-31T18:00:00.000000000Z\ta\t${id}\t0 3 1 1 *\tAsia/Tokyo\n`));
  await succeed("later", "cancel", url, id);
  assert(!(await succeed("later", path)).includes(id));
});

Deno.test("only a process that meets a recurring event needs croner", async () => {
  using directory = temporaryDirectory();
  const [bundle, path] = [`${directory.path}/bundle`, `${directory.path}/bus`];
  cpSync(BUNDLE, bundle, { recursive: true });
  for (const { name, isFile } of Deno.readDirSync(bundle)) {
    const hasCroner = isFile && name.endsWith(".js") && Deno.readTextFileSync(`${bundle}/${name}`).includes("CronDate");
    if (hasCroner) Deno.removeSync(`${bundle}/${name}`);
  }
  const readExitStatus = async (...args: string[]) => {
    await using running = new Running([Deno.execPath(), "run", ...getBundleArguments(bundle), ...args]);
    return (await running.status).code;
  };
  assert.equal(await readExitStatus("pub", "-d", "1", path), 0);
  assert.equal(await readExitStatus("pub", "--in", "1h", "-d", "1", path), 0);
  assert.equal(await readExitStatus("events", path), 0);
  assert.equal(await readExitStatus("tick", path), 0);
  assert.notEqual(await readExitStatus("pub", "--cron", "@daily", "-d", "1", path), 0);
});
