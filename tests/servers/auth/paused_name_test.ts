/** A name that gets no turn delays no other name, on the embedded stores. */
import assert from "node:assert/strict";
import { Access, Hub, serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { openRawBus } from "../../../lib/backends/mod.ts";
import { until } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { EventStream } from "../hub/event_stream.ts";
import { ManualSocket } from "../hub/manual_socket.ts";
import { checkPausedName, PausingLimiter } from "./paused_name.ts";

for (const [store, prefix] of [["a directory", ""], ["a SQLite bus", "sqlite:"]]) {
  Deno.test(`a name that sits out delays no other name on ${store}`, async () => {
    using directory = temporaryDirectory();
    await using bus = await openRawBus(`${prefix}${directory.path}/bus`);
    await checkPausedName(bus);
  });
}

Deno.test("a hub reports the members of a topic while the name that has entered first sits out", async () => {
  await using bus = await openRawBus("mem:");
  const limiter = new PausingLimiter();
  const hub = new Hub(bus, { limiter });
  using _pause = limiter.eve;
  await hub.ready;
  const [_eve, ann] = ["eve", "ann"].map((name) => {
    const socket = new ManualSocket();
    hub.addConnection(socket, { access: new Access({ name, subscribe: ["room"] }) });
    hub.receive(socket, JSON.stringify({ type: "__enter", payload: { topic: "room" } }));
    return socket;
  });
  await until("the members", () => ann.frames.some((frame) => /"eve".*"ann"/.test(frame)));
  await hub.close();
});

Deno.test("an event stream sends nothing while its name sits out", async () => {
  await using bus = await openRawBus("mem:");
  const limiter = new PausingLimiter();
  const tokens = await Tokens.parse("eve eve sub=room\nroot root all\n");
  await using hub = await serveHub(bus, { port: 0, transport: "ws", tokens, limiter });
  await using streams = new AsyncDisposableStack();
  const authorize = (token: string) => ({ authorization: `Bearer ${token}` });
  const open = async (token: string) => streams.use(await EventStream.open(`${hub.url}/sub/room`, authorize(token)));
  const eve = await limiter.eve.runUnpaused(async () => {
    const stream = await open("eve");
    // The turns of a name keep their order. So after this request, the stream waits for an event, and not for a turn.
    await (await fetch(`${hub.url}/access`, { headers: authorize("eve") })).text();
    return stream;
  });
  const root = await open("root");
  {
    using _pause = limiter.eve;
    await bus.publish("room", "1");
    await root.event();
    const metrics = await (await fetch(`${hub.url}/metrics`, { headers: authorize("root") })).text();
    assert.match(metrics, /^ollie_events_delivered_total\{interface="http"\} 1$/m);
  }
  assert.equal(JSON.parse((await eve.event()).data).payload, 1);
});
