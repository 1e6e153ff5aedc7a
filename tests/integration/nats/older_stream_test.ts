/** A server that comes back with an older copy of its stream, as after a power cut or from a backup. */
import assert from "node:assert/strict";
import { NatsBus } from "../../../lib/backends/nats/nats_bus.ts";
import type { GapError } from "../../../mod.ts";
import { within } from "../../support/deadline.ts";
import { takeTexts } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { NatsServer } from "./nats_server.ts";

const STREAM = { stream: "EVENTS", createStream: true } as const;

async function copy(from: string, to: string): Promise<void> {
  await Deno.remove(to, { recursive: true }).catch(() => {});
  const { success } = await new Deno.Command("cp", { args: ["-r", from, to] }).output();
  assert(success);
}

/** Forwards connections to a server, while it is open. */
class Gate implements AsyncDisposable {
  readonly #listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  readonly #serving: Promise<void>;
  isOpen = true;

  constructor(port: number) {
    this.#serving = this.#serve(port);
  }

  get url(): string {
    return `nats://127.0.0.1:${this.#listener.addr.port}/ollie`;
  }

  async #serve(port: number): Promise<void> {
    const copying: Promise<unknown>[] = [];
    for await (const client of this.#listener) {
      // The server may be restarting.
      const server = this.isOpen ? await Deno.connect({ hostname: "127.0.0.1", port }).catch(() => {}) : undefined;
      if (server === undefined) {
        client.close();
        continue;
      }
      const both = [client.readable.pipeTo(server.writable), server.readable.pipeTo(client.writable)];
      copying.push(Promise.allSettled(both));
    }
    await Promise.all(copying);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#listener.close();
    await this.#serving;
  }
}

Deno.test("a subscriber gets a gap error if the stream has other events than those received", async () => {
  using directory = temporaryDirectory();
  const [store, backup] = [`${directory.path}/store`, `${directory.path}/backup`];
  await using server = await NatsServer.start({ config: `jetstream { store_dir: "${store}" }\n` });
  await using gate = new Gate(server.port);
  await using subscriber = new NatsBus(gate.url, STREAM);
  const errors: GapError[] = [];
  const onGap = (gap: GapError) => errors.push(gap);
  await using events = subscriber.subscribe("n", { onGap });
  const cursor = `${directory.path}/cursor`;
  await events.ready;
  {
    await using publisher = new NatsBus(server.url(), STREAM);
    await publisher.publish("n", "1");
    await server.kill();
    await copy(store, backup);
    await server.restart();
    for (const text of ["2", "3"]) await publisher.publish("n", text);
    assert.deepEqual(await takeTexts(events, 3), ["1", "2", "3"]);
    assert.deepEqual(await takeTexts(publisher.subscribe("n", { from: "start", until: "now", cursor }), 4), [
      "1",
      "2",
      "3",
    ]);
    assert.equal(errors.length, 0);
  }
  gate.isOpen = false;
  await server.kill();
  await copy(backup, store);
  await server.restart();
  await using publisher = new NatsBus(server.url(), STREAM);
  // These have the numbers of the lost events, and more.
  for (const text of ["4", "5", "6"]) await publisher.publish("n", text);
  gate.isOpen = true;
  assert.deepEqual(await within(takeTexts(events, 1), "an event"), ["6"]);
  assert.equal(errors.length, 1);
  // A subscriber that resumes gets one, too.
  await publisher.publish("n", "7");
  assert.deepEqual(await takeTexts(publisher.subscribe("n", { until: "now", cursor, onGap }), 4), ["6", "7"]);
  assert.equal(errors.length, 2);
});

Deno.test("a subscriber gets no gap error if its server comes back with all events", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = new NatsBus(server.url(), STREAM);
  const errors: GapError[] = [];
  await using events = bus.subscribe("n", { onGap: (gap) => errors.push(gap) });
  await events.ready;
  // An event of another program has the time when the server stored it.
  const other = await server.connect();
  other.publish("ollie.n", "1");
  await other.flush();
  await other.close();
  assert.deepEqual(await takeTexts(events, 1), ["1"]);
  await server.kill();
  await server.restart();
  await bus.publish("n", "2");
  assert.deepEqual(await takeTexts(events, 1), ["2"]);
  assert.equal(errors.length, 0);
});

Deno.test("a new subscription misses no event after its server has lost the last ones", async () => {
  using directory = temporaryDirectory();
  const [store, backup] = [`${directory.path}/store`, `${directory.path}/backup`];
  await using server = await NatsServer.start({ config: `jetstream { store_dir: "${store}" }\n` });
  await using bus = new NatsBus(server.url(), STREAM);
  await bus.publish("n", "1");
  await server.kill();
  await copy(store, backup);
  await server.restart();
  for (const text of ["2", "3"]) await bus.publish("n", text);
  await server.kill();
  await copy(backup, store);
  await server.restart();
  // This begins when the bus has connected again.
  await using other = bus.subscribe("other");
  await other.ready;
  await using events = bus.subscribe("n");
  await events.ready;
  await using publisher = new NatsBus(server.url(), STREAM);
  for (const text of ["4", "5"]) await publisher.publish("n", text);
  assert.deepEqual(await takeTexts(events, 2), ["4", "5"]);
});
