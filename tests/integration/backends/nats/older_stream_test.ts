/** A server that comes back with an older copy of its stream, as after a power cut or from a backup. */
import assert from "node:assert/strict";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { openRawBus, type RawSubscribeOptions } from "../../../../lib/backends/mod.ts";
import type { GapError } from "../../../../mod.ts";
import { until } from "../../../support/deadline.ts";
import { startListening, succeed } from "../../../support/ollie.ts";
import { storedTexts, takeTexts } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { NatsServer } from "./nats_server.ts";

const STREAM = { stream: "EVENTS" } as const;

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

function listTexts(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, i) => `${prefix} ${i}`);
}

/** Starts a server with three events, and takes its backup. Subscribers connect at `url`. */
async function startBackedUpServer() {
  const resources = new AsyncDisposableStack();
  const { path } = resources.use(temporaryDirectory());
  const [store, backup] = [`${path}/store`, `${path}/backup`];
  const server = resources.use(await NatsServer.start({ config: `jetstream { store_dir: "${store}" }\n` }));
  const gate = resources.use(new Gate(server.port));
  const publish = async (texts: readonly string[], topic = "n") => {
    await using publisher = new NatsBus(server.url(), STREAM);
    return await Promise.all(texts.map((text) => publisher.publish(topic, text)));
  };
  await publish(listTexts("kept", 3));
  await server.kill();
  await copy(store, backup);
  await server.restart();
  return {
    url: gate.url,
    path,
    publish,
    /** Restores the backup, and publishes events before any subscriber can reconnect. */
    async restore(texts: readonly string[]) {
      gate.isOpen = false;
      await server.kill();
      await copy(backup, store);
      await server.restart();
      await publish(texts);
      gate.isOpen = true;
    },
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  };
}

/** Opens a stream directly, or through a hub of its own. */
async function connect(url: string, route: string) {
  const resources = new AsyncDisposableStack();
  const hub = route === "directly" ? undefined : await startListening("hub", ["--listen", "127.0.0.1:0", url]);
  resources.use(hub?.running);
  const bus = resources.use(await openRawBus(hub?.address.replace(/^http/, "ws") ?? url));
  const received: string[] = [];
  const subscribe = (options: RawSubscribeOptions = {}) =>
    bus.subscribe("n", { ...options, onGap: () => received.push("GAP") });
  /** Returns the payloads and gaps up to the payload `end`, or to the end of the subscription. */
  const read = async (events: ReturnType<typeof subscribe>) => {
    for (let text; (text = (await takeTexts(events, 1))[0]) !== undefined && text !== "end";) received.push(text);
    await events[Symbol.asyncDispose]();
    return received.splice(0);
  };
  return { received, subscribe, read, [Symbol.asyncDispose]: () => resources.disposeAsync() };
}

for (const route of ["directly", "through a hub"]) {
  for (const count of [0, 2, 7]) {
    const newTexts = listTexts("new", count);

    Deno.test(`a cursor gets one gap and all ${count} events that follow 5 lost ones, ${route}`, async () => {
      await using server = await startBackedUpServer();
      const runCursors = async () => {
        await using client = await connect(server.url, route);
        const run = (from: "start" | "now") =>
          client.read(client.subscribe({ from, until: "now", cursor: `${server.path}/${from}` }));
        return [await run("start"), await run("now")];
      };
      await server.publish(listTexts("lost", 5));
      assert.deepEqual(await runCursors(), [[...listTexts("kept", 3), ...listTexts("lost", 5)], []]);
      await server.restore(newTexts);
      assert.deepEqual(await runCursors(), [["GAP", ...newTexts], ["GAP", ...newTexts]]);
      assert.deepEqual(await runCursors(), [[], []]);
    });

    Deno.test(`a live subscriber gets one gap and all ${count} events that follow 5 lost ones, ${route}`, async () => {
      await using server = await startBackedUpServer();
      await using client = await connect(server.url, route);
      await using events = client.subscribe();
      await events.ready;
      await server.publish(listTexts("lost", 5));
      await takeTexts(events, 5);
      await server.restore(newTexts);
      const reading = client.read(events);
      await until("the gap", () => client.received.length > 0);
      await server.publish(["end"]);
      assert.deepEqual(await reading, ["GAP", ...newTexts]);
    });
  }
}

Deno.test("a cursor gets a gap and the new events when the one with its own sequence was pruned", async () => {
  await using server = await startBackedUpServer();
  const runCursor = async () => {
    await using client = await connect(server.url, "directly");
    return await client.read(client.subscribe({ until: "now", cursor: `${server.path}/cursor` }));
  };
  await server.publish(listTexts("lost", 5));
  await runCursor();
  await server.restore(listTexts("new", 4));
  await server.publish(["pruned", "kept"], "other");
  await succeed("prune", "--keep", "1", "-e", "other", server.url);
  assert.deepEqual(await runCursor(), ["GAP", ...listTexts("new", 4)]);
});

Deno.test("a subscriber gets the events that replace lost ones of other topics", async () => {
  await using server = await startBackedUpServer();
  await using client = await connect(server.url, "directly");
  await using first = client.subscribe();
  await first.ready;
  await server.publish(listTexts("lost", 5), "other");
  await until("a heartbeat", () => /~8$|^8-/.test(first.position ?? ""));
  await using second = client.subscribe();
  await second.ready;
  await server.restore([...listTexts("new", 7), "end"]);
  for (const events of [first, second]) assert.deepEqual(await client.read(events), listTexts("new", 7));
});

Deno.test("a subscriber that has begun after lost events of other topics gets those that replace them", async () => {
  await using server = await startBackedUpServer();
  await using client = await connect(server.url, "directly");
  await using first = client.subscribe();
  await first.ready;
  // The consumer that both share passes these only at its next heartbeat.
  await server.publish(listTexts("lost", 5), "other");
  const stored = client.subscribe({ from: "start", until: "now" });
  await client.read(stored);
  await using second = client.subscribe({ from: { after: stored.position ?? "" } });
  await second.ready;
  await server.restore([...listTexts("new", 7), "end"]);
  // Its position is lost, too, unless that heartbeat has come.
  assert.deepEqual((await client.read(second)).filter((text) => text !== "GAP"), listTexts("new", 7));
});

for (const count of [100, 1100]) {
  Deno.test(`a subscriber gets one gap and all ${count} new events if 1000 are lost during its replay`, async () => {
    await using server = await startBackedUpServer();
    await server.publish(listTexts("lost", 1000));
    await using client = await connect(server.url, "directly");
    await using events = client.subscribe({ from: "start", until: "now" });
    await takeTexts(events, 4);
    await server.restore(listTexts("new", count));
    const received = await client.read(events);
    assert.deepEqual(received.filter((text) => !text.startsWith("lost")), ["GAP", ...listTexts("new", count)]);
  });
}

Deno.test("a subscriber gets a gap and all stored events after an id beyond the end of the stream", async () => {
  await using server = await startBackedUpServer();
  const { id: after } = (await server.publish(listTexts("lost", 5)))[4];
  await server.restore(["new"]);
  await using client = await connect(server.url, "directly");
  const received = await client.read(client.subscribe({ from: { after }, until: "now" }));
  assert.deepEqual(received, ["GAP", ...listTexts("kept", 3), "new"]);
});

Deno.test("a subscriber gets a gap when its last event is pruned, and those that it has passed are lost", async () => {
  await using server = await startBackedUpServer();
  const [{ id }] = await server.publish(["lost"]);
  await server.publish(listTexts("lost", 4), "other");
  // The position of a live subscriber after a heartbeat.
  const after = `${id}@${Date.now()}000000~8`;
  await server.restore(listTexts("new", 3));
  await succeed("prune", "--keep", "1", server.url);
  await using client = await connect(server.url, "directly");
  assert.deepEqual(await client.read(client.subscribe({ from: { after }, until: "now" })), ["GAP", "new 2"]);
});

Deno.test("a subscriber gets a gap and all stored events when the server's clock was set back, too", async () => {
  await using server = await startBackedUpServer();
  const { id } = (await server.publish(listTexts("lost", 2)))[1];
  // The position of that event, had the server's clock been an hour ahead.
  const after = `${id}@${Date.now() + 3_600_000}000000`;
  await server.restore(listTexts("new", 3));
  await using client = await connect(server.url, "directly");
  const received = await client.read(client.subscribe({ from: { after }, until: "now" }));
  assert.deepEqual(received, ["GAP", ...listTexts("kept", 3), ...listTexts("new", 3)]);
});

Deno.test("retention counts the events again after its server has lost the last ones", async () => {
  await using server = await startBackedUpServer();
  await using bus = await NatsBus.open(server.url, { ...STREAM, retention: { keep: 4 }, log() {} });
  const waitForOldest = (text: string) =>
    until(`the removals before ${text}`, async () => (await storedTexts(bus).catch(() => []))[0] === text);
  await server.publish(listTexts("lost", 5));
  await waitForOldest("lost 1");
  await server.restore(listTexts("new", 4));
  await waitForOldest("new 0");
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
