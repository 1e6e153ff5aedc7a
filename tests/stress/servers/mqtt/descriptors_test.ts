/** The listeners of one hub share its file descriptors. */
import assert from "node:assert/strict";
import { sleep } from "../../../../lib/platform/async/timers.ts";
import { PacketClient } from "../../../servers/mqtt/packet_client.ts";
import { open } from "../../../servers/mqtt/raw_client.ts";
import { OLLIE, Running } from "../../../support/ollie.ts";

Deno.test("a hub accepts MQTT clients again once a burst of HTTP has freed its file descriptors", async () => {
  const args = ["hub", "--listen", "0", "--mqtt", "0", "mem:"];
  await using running = new Running(["sh", "-c", 'ulimit -n 200; exec "$@"', "-", ...OLLIE, ...args]);
  const [http, mqtt] = [await running.listening(), await running.listening()];
  {
    using burst = new DisposableStack();
    // The hub stops listening for a moment when it has no descriptor left.
    for (let count = 0; count < 400; count++) burst.use(await open(new URL(http).port).catch(() => undefined));
    assert.match(await running.stderr.next() ?? "", /hub: cannot accept a connection: too many open files/);
    // That may have freed the descriptor of its listener.
    for (let count = 0; count < 5; count++) burst.use(await open(mqtt));
    assert.match(await running.stderr.next() ?? "", /MQTT: cannot accept a connection: too many open files/);
  }
  using devices = new DisposableStack();
  let accepted = 0;
  // Each attempt follows a pause, so a slow machine only gives the hub more time.
  for (let attempts = 0; attempts < 100 && accepted < 50; attempts++) {
    await sleep(100);
    while (accepted < 50 && devices.use(await PacketClient.connect(mqtt).catch(() => undefined))) accepted++;
  }
  assert.equal(accepted, 50);
});
