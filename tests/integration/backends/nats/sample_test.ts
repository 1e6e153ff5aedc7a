/** A bus that a released Ollie has left on NATS keeps its state in this version. `formats/make.sh` writes a sample. */
import assert from "node:assert/strict";
import { FORMAT } from "../../../../lib/backends/nats/headers.ts";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { ollie } from "../../../support/ollie.ts";
import { takeJob, takeTexts } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { NatsServer } from "./nats_server.ts";

Deno.test(`a NATS bus of format ${FORMAT} keeps its events, group, schedules and retained event`, async () => {
  using store = temporaryDirectory();
  const args = ["-xzf", `${import.meta.dirname}/formats/${FORMAT}.tar.gz`, "-C", store.path];
  assert(new Deno.Command("tar", { args }).outputSync().success, `format ${FORMAT} has no sample; run make.sh`);
  await using server = await NatsServer.start({ config: `jetstream { store_dir: "${store.path}" }\n` });
  await using bus = new NatsBus(server.url(), { createStream: false });

  // The recurring event may have been due since the sample was made.
  const read = (from: "start" | "retained") =>
    takeTexts(bus.subscribe(["color", "mail.*"], { from, until: "now" }), Infinity);
  assert.deepEqual(await read("start"), ["red", "done", "dead", "waiting"]);
  assert.deepEqual(await read("retained"), ["red"]);

  const schedules = (await bus.later.list()).map(({ topic, cron }) => [topic, cron]);
  assert.deepEqual(schedules, [["backup", "0 3 29 2 *"], ["reminder:ann", undefined]]);
  assert(await bus.later.cancelKey("reminder:ann", "tea"));

  const states = (await bus.groups.jobs("send")).map(({ topic, state }) => `${topic} ${state}`);
  assert.deepEqual(states, ["mail.dead dead", "mail.waiting waiting"]);
  await using jobs = bus.work("send");
  assert.equal((await takeJob(jobs)).text(), "waiting");
  assert.doesNotMatch((await ollie(["doctor", server.url()])).stdout, /settings/);
});
