/** A subcommand that is cut short reports the events that it has read and drops. */
import assert from "node:assert/strict";
import { serveNinep } from "../../../lib/servers/ninep/mod.ts";
import { markPublic } from "../../../lib/platform/errors/bus_error.ts";
import { BusError } from "../../../mod.ts";
import { RawWebSocket } from "../../servers/hub/raw_websocket.ts";
import { event, ScriptedBus } from "../../servers/ninep/scripted.ts";
import { within } from "../../support/deadline.ts";
import { OLLIE, Running, shell, startListening } from "../../support/ollie.ts";

/** A scripted bus that a client of 9P can connect to. */
class ServedBus extends ScriptedBus {
  override identity(): Promise<string> {
    return Promise.resolve("0".repeat(32));
  }
}

Deno.test("ollie sub prints the events that it has read before its bus fails", async () => {
  await using bus = new ServedBus([[event("red"), event("green"), new BusError("forbidden", markPublic("no more"))]]);
  await using server = await serveNinep(bus, { listen: "tcp:127.0.0.1:0" });
  // The pipe is full until long after the failure.
  const { stdout, stderr } = await shell(
    `{ head -c 65536 /dev/zero; ollie sub -m -f text ${server.addresses[0]}; } | { sleep 3; tr -d '\\0'; }`,
  );
  assert.equal(stdout, "n red\nn green\n");
  assert.match(stderr, /no more/);
});

Deno.test("ollie pub --lines reports the lines without an acknowledgement when a signal ends it", async () => {
  const received = Promise.withResolvers<void>();
  await using bus = new ServedBus([], () => {
    received.resolve();
    return new Promise(() => {});
  });
  await using server = await serveNinep(bus, { listen: "tcp:127.0.0.1:0" });
  await using pub = new Running([...OLLIE, "pub", "--lines", server.addresses[0], "n"]);
  await pub.write("red\ngreen\n");
  await within(received.promise, "the first line");
  pub.signal("SIGTERM");
  assert.deepEqual(await pub.stderr.rest(), ["ollie pub: stopped by SIGTERM: lines 1 to 2 may not be published"]);
  assert.equal((await pub.status).signal, "SIGTERM");
});

for (const ref of [undefined, 1]) {
  const outcome = ref === undefined ? "fails if no client will resend" : "succeeds if a client will resend";
  Deno.test(`a stopped hub ${outcome} the event that it drops`, async () => {
    const { running, address } = await startListening("hub", ["--listen", "0", "mem:"]);
    await using upstream = running;
    const started = await startListening("hub", ["--listen", "0", address.replace("http", "ws")]);
    await using hub = started.running;
    upstream.signal("SIGKILL");
    await upstream.status;
    using client = await RawWebSocket.connect(Number(new URL(started.address).port));
    await client.say({ type: "n", payload: "red", ref });
    await client.settled();
    hub.signal("SIGTERM");
    const said = (await hub.stderr.rest()).join("\n");
    assert.equal(/cannot store 1 event before the hub stops/.test(said), ref === undefined, said);
    assert.equal((await hub.status).code, ref === undefined ? 1 : 0);
  });
}
