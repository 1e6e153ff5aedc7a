/** Each JSON payload crosses each backend that needs no other program. */
import { DirectoryBus, MemoryBus, openRawBus } from "../../../../lib/backends/mod.ts";
import { serveNinep } from "../../../../lib/servers/ninep/mod.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { checkJsonPayloads } from "../../../servers/hub/json_payloads.ts";
import { LocalHub } from "../../../servers/hub/local_hub.ts";

async function checkAt(address: string): Promise<void> {
  await using source = await openRawBus(address);
  await using target = await openRawBus(address);
  await checkJsonPayloads(source, target);
}

Deno.test("property: each JSON payload crosses a bus in memory unchanged", async () => {
  await using bus = new MemoryBus();
  await checkJsonPayloads(bus, bus);
});

Deno.test("property: each JSON payload crosses a directory unchanged", async () => {
  using directory = temporaryDirectory();
  await using source = new DirectoryBus(directory.path, { sync: false });
  await using target = new DirectoryBus(directory.path, { sync: false });
  await checkJsonPayloads(source, target);
});

Deno.test("property: each JSON payload crosses a 9P server unchanged", async () => {
  await using bus = new MemoryBus();
  await using server = await serveNinep(bus, { listen: "tcp:127.0.0.1:0" });
  await checkAt(server.addresses[0]);
});

Deno.test("property: each JSON payload crosses another hub unchanged", async () => {
  await using hub = await LocalHub.start();
  await checkAt(hub.wsUrl);
});
