/** The feed of an MQTT session, on a directory and on a bus behind another server. */
import { DirectoryBus, MemoryBus, openRawBus, type RawBus } from "../../../../lib/backends/mod.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import { serveNinep } from "../../../../lib/servers/ninep/mod.ts";
import { testFeeds } from "../../../servers/mqtt/feed_suite.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

function openDatabase(resources: AsyncDisposableStack): Promise<RawBus> {
  return openRawBus(`sqlite:${resources.use(temporaryDirectory()).path}/bus.db`);
}

async function openHub(resources: AsyncDisposableStack, bus: RawBus): Promise<RawBus> {
  const { url } = resources.use(await serveHub(resources.use(bus), { port: 0, maxQueueBytes: 64 * 1024 * 1024 }));
  return await openRawBus(url);
}

testFeeds("a directory", (resources) => new DirectoryBus(resources.use(temporaryDirectory()).path, { sync: false }));
testFeeds("a hub", async (resources) => openHub(resources, await openDatabase(resources)));
testFeeds("a hub of mem:", (resources) => openHub(resources, new MemoryBus()));
testFeeds("9P", async (resources) => {
  const bus = resources.use(await openDatabase(resources));
  const listen = `unix:${resources.use(temporaryDirectory()).path}/socket`;
  resources.use(await serveNinep(bus, { listen }));
  return await openRawBus(listen);
});
