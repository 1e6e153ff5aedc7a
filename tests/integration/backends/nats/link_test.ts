/** Links to a stream and from it. */
import assert from "node:assert/strict";
import { DirectoryBus, HubBus, NinepBus } from "../../../../lib/backends/mod.ts";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import { serveNinep } from "../../../../lib/servers/ninep/mod.ts";
import { link } from "../../../../mod.ts";
import { REJECT_ON_LOSS, take } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { NatsServer } from "./nats_server.ts";

Deno.test("links to a stream and on to a directory keep times and headers", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  using directory = temporaryDirectory();
  await using source = new DirectoryBus(`${directory.path}/source`);
  await using stream = new NatsBus(server.url(), { stream: "EVENTS" });
  await using target = new DirectoryBus(`${directory.path}/target`);
  const headers = { "content-type": "text/plain" };
  const time = "2020-01-01T00:00:00.000000001Z";
  await source.publish("a", "1", { headers, time });
  const copied = target.subscribe(">", REJECT_ON_LOSS);
  await copied.ready;
  await using _first = await link(source, stream, { cursor: `${directory.path}/first` });
  await using _second = await link(stream, target, { cursor: `${directory.path}/second` });
  const [event] = await take(copied, 1);
  assert.deepEqual([event.text(), event.time, event.headers], ["1", time, headers]);
});

Deno.test("links that read a stream through a hub or a 9P server keep the times of originals", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  using directory = temporaryDirectory();
  await using stream = new NatsBus(server.url(), { stream: "EVENTS" });
  await using hub = await serveHub(stream, { port: 0, dashboard: false });
  await using ninep = await serveNinep(stream, { listen: "tcp:127.0.0.1:0" });
  await using hubClient = new HubBus(hub.url.replace("http", "ws"));
  await using ninepClient = new NinepBus(ninep.addresses[0]);
  const time = "2020-01-01T00:00:00.000000001Z";
  await stream.publish("a", "1", { time });
  for (const [name, client] of Object.entries({ hubClient, ninepClient })) {
    await using target = new DirectoryBus(`${directory.path}/${name}`);
    await using copied = target.subscribe(">", REJECT_ON_LOSS);
    await copied.ready;
    await using _link = await link(client, target, { cursor: `${directory.path}/${name}-cursor` });
    assert.equal((await take(copied, 1))[0].time, time);
  }
});
