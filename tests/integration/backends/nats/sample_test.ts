/** A bus that a released Ollie has left on NATS keeps its state in this version. `formats/make.sh` writes a sample. */
import assert from "node:assert/strict";
import { FORMAT } from "../../../../lib/backends/nats/headers.ts";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { EVENT_CHECKS } from "../../../backends/store/formats/events.ts";
import { ollie } from "../../../support/ollie.ts";
import { takeJob, takeTexts } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { NatsServer } from "./nats_server.ts";

function testSample(title: string, check: (bus: NatsBus, path: string, url: string) => Promise<void>): void {
  Deno.test(`a NATS bus of format ${FORMAT} ${title}`, async () => {
    using store = temporaryDirectory();
    const args = ["-xzf", `${import.meta.dirname}/formats/${FORMAT}.tar.gz`, "-C", store.path];
    assert(new Deno.Command("tar", { args }).outputSync().success, `format ${FORMAT} has no sample; run make.sh`);
    await using server = await NatsServer.start({ config: `jetstream { store_dir: "${store.path}" }\n` });
    await using bus = new NatsBus(server.url(), { createStream: false });
    await check(bus, `${store.path}/nats`, server.url());
  });
}

for (const [title, check] of Object.entries(EVENT_CHECKS)) testSample(title, check);

testSample("keeps its group and its schedules", async (bus, _path, url) => {
  const mails = await takeTexts(bus.subscribe("mail.*", { from: "start", until: "now" }), Infinity);
  assert.deepEqual(mails, ["done", "dead", "waiting"]);

  const schedules = (await bus.later.list()).map(({ topic, cron }) => [topic, cron]);
  assert.deepEqual(schedules, [["backup", "0 3 29 2 *"], ["reminder:ann", undefined]]);
  assert(await bus.later.cancelKey("reminder:ann", "tea"));

  const states = (await bus.groups.jobs("send")).map(({ topic, state }) => `${topic} ${state}`);
  assert.deepEqual(states, ["mail.dead dead", "mail.waiting waiting"]);
  await using jobs = bus.work("send");
  assert.equal((await takeJob(jobs)).text(), "waiting");
  assert.doesNotMatch((await ollie(["doctor", url])).stdout, /settings/);
});
