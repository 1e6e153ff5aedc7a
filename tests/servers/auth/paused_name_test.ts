/** A name that gets no turn delays no other name, on the embedded stores. */
import { Access, Hub } from "../../../lib/servers/hub/mod.ts";
import { openBus } from "../../../mod.ts";
import { until } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { ManualSocket } from "../hub/manual_socket.ts";
import { checkPausedName, PausingLimiter } from "./paused_name.ts";

for (const [store, prefix] of [["a directory", ""], ["a database", "sqlite:"]]) {
  Deno.test(`a name that sits out delays no other name on ${store}`, async () => {
    using directory = temporaryDirectory();
    await using bus = await openBus(`${prefix}${directory.path}/bus`);
    await checkPausedName(bus);
  });
}

Deno.test("a hub reports the members of a topic while the name that has entered first sits out", async () => {
  await using bus = await openBus("mem:");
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
