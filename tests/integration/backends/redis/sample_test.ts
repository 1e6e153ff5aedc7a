/** A bus that a released Ollie has left on Redis keeps its state in this version. `formats/make.sh` writes a sample. */
import assert from "node:assert/strict";
import { RedisBus } from "../../../../lib/backends/redis/redis_bus.ts";
import { FORMAT } from "../../../../lib/backends/redis/stream/format.ts";
import { EVENT_CHECKS } from "../../../backends/store/formats/events.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { TestRedis } from "./redis_server.ts";

for (const [title, check] of Object.entries(EVENT_CHECKS)) {
  Deno.test(`a Redis bus of format ${FORMAT} ${title}`, async () => {
    using store = temporaryDirectory();
    const args = ["-xzf", `${import.meta.dirname}/formats/${FORMAT}.tar.gz`, "-C", store.path];
    assert(new Deno.Command("tar", { args }).outputSync().success, `format ${FORMAT} has no sample; run make.sh`);
    await using server = await TestRedis.start(["--dir", store.path, "--appendonly", "no"]);
    await using bus = new RedisBus(server.url());
    await check(bus, `${store.path}/redis`);
  });
}
