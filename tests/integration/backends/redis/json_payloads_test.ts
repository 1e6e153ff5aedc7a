/** Each JSON payload crosses Redis. */
import { RedisBus } from "../../../../lib/backends/redis/redis_bus.ts";
import { checkJsonPayloads } from "../../../servers/hub/json_payloads.ts";
import { TestRedis } from "./redis_server.ts";

for (const [name, key] of [["a Redis stream", "app"], ["Redis channels", ""]]) {
  Deno.test(`property: each JSON payload crosses ${name} unchanged`, async () => {
    await using server = await TestRedis.start();
    await using source = new RedisBus(server.url(key));
    await using target = new RedisBus(server.url(key));
    await checkJsonPayloads(source, target);
  });
}
