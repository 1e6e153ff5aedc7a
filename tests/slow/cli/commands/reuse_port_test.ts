/** `ollie hub --reuse-port`: a new hub replaces a running one, and every client gets each event once. */
import assert from "node:assert/strict";
import { DirectoryBus, HubBus } from "../../../../lib/backends/mod.ts";
import { HubProcess } from "../../../servers/hub/hub_process.ts";
import { ollie } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

Deno.test("a second hub takes over the clients of the first one, and they receive each event once", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  await using first = await HubProcess.start("--reuse-port", path);
  const listen = `127.0.0.1:${first.port}`;
  await using clients = new AsyncDisposableStack();
  const subscriptions = Array.from({ length: 50 }, () => clients.use(new HubBus(`ws://${listen}`)).subscribe("n"));
  await Promise.all(subscriptions.map(({ ready }) => ready));

  // A hub without the option does not share its port.
  const other = await ollie(["hub", "--listen", listen]);
  assert.match(other.stderr, /^ollie hub: cannot listen at \S+: address already in use/);

  await using second = await HubProcess.start("--listen", listen, "--reuse-port", path);
  first.running.signal("SIGTERM");
  let isRunning = true;
  const ended = first.running.status.then(({ code }) => {
    isRunning = false;
    return code;
  });
  await using directoryBus = new DirectoryBus(path);
  const receive = async (payload: string) => {
    await directoryBus.publish("n", payload);
    const received = await Promise.all(subscriptions.map((subscription) => subscription.next()));
    for (const { value } of received) assert.equal(value?.text(), payload);
  };
  for (let n = 0; isRunning; n++) await receive(`${n}`);
  assert.equal(await ended, 0);
  await receive("last");
  assert.equal(await second.metric("subscriptions"), subscriptions.length);
});
