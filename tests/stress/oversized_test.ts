/** One event of 600 MB in a directory: each interface reports it, with its name and size, and delivers the next. */
import { connectAsync } from "mqtt";
import {
  DirectoryBus,
  HubBus,
  MAX_PAYLOAD_BYTES,
  MemoryBus,
  NinepBus,
  OversizedEventError,
  type RawBus,
  type RawSubscription,
} from "../../lib/backends/mod.ts";
import { NinepClient } from "../../lib/backends/ninep/client.ts";
import { formatName } from "../../lib/backends/store/event_name.ts";
import { NinepError } from "../../lib/protocols/ninep/error.ts";
import { Spoke } from "../../lib/spoke/mod.ts";
import { link, UnreadableEventError } from "../../mod.ts";
import { EventStream } from "../servers/hub/event_stream.ts";
import { HubProcess } from "../servers/hub/hub_process.ts";
import { RawWebSocket } from "../servers/hub/raw_websocket.ts";
import { serve } from "../servers/ninep/transcript.ts";
import { within } from "../support/deadline.ts";
import { OLLIE, ollie, shell, startHubWith } from "../support/ollie.ts";
import { REJECT_ON_LOSS, take, takeTexts } from "../support/reading.ts";
import { temporaryDirectory } from "../support/temporary.ts";
import assert from "node:assert/strict";

const HUGE = 600 * 1024 * 1024;

/** The message that each interface reports. */
const REPORT =
  /cannot read the event "[^"]*_huge" in (?:the bus|\S+): its payload has 629145600 bytes, and 10485760 are allowed; where the bus is a directory, ollie sub -f raw/;

let now = BigInt(Date.now()) * 1_000_000n;
/**
 * Returns a later time at each call, for all publishers of this test. So the events are in the order of their
 * publication.
 */
const clock = () => now++;

/** Adds an event of a number of bytes to a directory, as a script would. The file is sparse. Returns its id. */
function plant(bus: string, bytes: number, topic = "huge"): string {
  const id = formatName(clock(), topic);
  for (const part of ["tmp", "events"]) Deno.mkdirSync(`${bus}/${part}`, { recursive: true });
  using file = Deno.createSync(`${bus}/tmp/${id}`);
  file.truncateSync(bytes);
  Deno.renameSync(`${bus}/tmp/${id}`, `${bus}/events/${id}`);
  return id;
}

/** Creates a directory with one event before the large one and one after it. */
async function poisoned(path: string): Promise<{ bus: DirectoryBus; before: string; id: string }> {
  const bus = new DirectoryBus(path, { clock });
  const { id: before } = await bus.publish("n", "before");
  const id = plant(path, HUGE);
  await bus.publish("n", "after");
  return { bus, before, id };
}

/** A bus at a server receives only the text of the original error, so it reports an `UnreadableEventError`. */
type ErrorName = "OversizedEventError" | "UnreadableEventError";

/** Reads a subscription to the directory: the payloads, and the name of the error in place of one. */
async function read(subscription: RawSubscription): Promise<string[]> {
  const read: string[] = [];
  while (read.length < 3) {
    try {
      const { value } = await within(subscription.next(), "an event");
      read.push(new TextDecoder().decode(value?.payload));
    } catch (error) {
      assert(error instanceof UnreadableEventError, String(error));
      assert.match(error.message, REPORT);
      read.push(error.name);
    }
  }
  return read;
}

Deno.test("a directory delivers an event of 10 MiB, and reports one that is a byte longer", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  plant(directory.path, MAX_PAYLOAD_BYTES, "fits");
  const id = plant(directory.path, MAX_PAYLOAD_BYTES + 1, "huge.z");
  await using events = bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" });
  assert.equal((await take(events, 1))[0].payload.length, MAX_PAYLOAD_BYTES);
  await assert.rejects(events.next(), (error) => {
    assert(error instanceof OversizedEventError);
    const { event, bytes } = error;
    assert.deepEqual([event.id, event.topic, bytes], [id, "huge.z", MAX_PAYLOAD_BYTES + 1]);
    assert(id.startsWith(event.time.slice(0, 19)));
    return true;
  });
});

Deno.test("every bus over a directory reports an event of 600 MB in its place, stored and live, and continues", async () => {
  using directory = temporaryDirectory();
  const { bus, before } = await poisoned(directory.path);
  await using _bus = bus;
  await using served = serve(bus);
  await using hub = await HubProcess.start(directory.path);
  await using ninep = new NinepBus(`unix:${served.path}`);
  await using remote = new HubBus(hub.url.replace("http", "ws"));
  const buses: [RawBus, ErrorName][] = [
    [bus, "OversizedEventError"],
    [ninep, "UnreadableEventError"],
    [remote, "UnreadableEventError"],
  ];
  for (const [bus, kind] of buses) {
    assert.deepEqual(await read(bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" })), ["before", kind, "after"]);
    const resumed = bus.subscribe(">", { ...REJECT_ON_LOSS, from: { after: before } });
    await assert.rejects(within(resumed.next(), "the report"), REPORT);
    assert.deepEqual(await takeTexts(resumed, 1), ["after"]);
  }
  const live = buses.map(([bus, kind]) => [bus.subscribe([">", "huge"], REJECT_ON_LOSS), kind] as const);
  const others = buses.map(([bus]) => bus.subscribe("n", REJECT_ON_LOSS));
  await Promise.all([...live.map(([{ ready }]) => ready), ...others.map(({ ready }) => ready)]);
  await poisoned(directory.path);
  // Another program has written the large event. So a subscription may find the event after it first.
  for (const [subscription, kind] of live) {
    assert.deepEqual((await read(subscription)).sort(), ["before", kind, "after"].sort());
  }
  for (const other of others) assert.deepEqual(await takeTexts(other, 2), ["before", "after"]);
});

Deno.test("a read of event and of event.json fails at an event of 600 MB, and the next read continues", async () => {
  using directory = temporaryDirectory();
  const { bus } = await poisoned(directory.path);
  await using _bus = bus;
  await using served = serve(bus);
  await using client = await NinepClient.connect(`unix:${served.path}`);
  for (
    const [name, before, after] of [["event", /^n before\n$/, /^n after\n$/], [
      "event.json",
      /before/,
      /after/,
    ]] as const
  ) {
    await using file = await client.open(name, "readwrite");
    await file.write(new TextEncoder().encode("> replay=all"));
    const readText = async () => new TextDecoder().decode(await within(file.read(), "an event"));
    assert.match(await readText(), before);
    await assert.rejects(readText(), (error) => {
      assert(error instanceof NinepError);
      assert.match(error.message, new RegExp(`^unreadable event: ${REPORT.source}`));
      return true;
    });
    assert.match(await readText(), after);
  }
});

Deno.test("a hub delivers an event of 10 MiB when each of its bytes takes six in JSON", async () => {
  using directory = temporaryDirectory();
  plant(directory.path, MAX_PAYLOAD_BYTES, "nul");
  await using hub = await HubProcess.start(directory.path);
  await using remote = new HubBus(hub.url.replace("http", "ws"));
  const [{ payload }] = await take(remote.subscribe("nul", { ...REJECT_ON_LOSS, from: "start" }), 1);
  assert(payload.length === MAX_PAYLOAD_BYTES && !payload.some(Boolean));
});

Deno.test("a hub sends a Spoke an __error for an event of 600 MB, and continues", async () => {
  using directory = temporaryDirectory();
  await using hub = await HubProcess.start(directory.path);
  await using spoke = new Spoke(hub.url.replace("http", "ws"));
  const heard: unknown[] = [];
  const all = Promise.withResolvers<void>();
  const hear = (what: unknown) => {
    heard.push(what);
    if (heard.length === 3) all.resolve();
  };
  spoke.addEventListener("__error", ({ detail }) => hear(detail.reason));
  spoke.addEventListener(">", ({ detail }) => hear(detail));
  await spoke.ready;
  const { bus } = await poisoned(directory.path);
  await using _bus = bus;
  await within(all.promise, "all that the spoke is to hear");
  const [after, before, report] = heard.map(String).sort();
  assert.deepEqual([before, after], ["before", "after"]);
  assert.match(report, REPORT);
});

Deno.test("a hub reports an event of 600 MB once when a client asks for stored events", async () => {
  using directory = temporaryDirectory();
  await using hub = await HubProcess.start(directory.path);
  const { bus } = await poisoned(directory.path);
  await using _bus = bus;
  using peer = await RawWebSocket.connect(hub.port);
  await peer.say({ type: "__subscribe", payload: { topic: ">", replay: "all" } });
  const heard = await peer.take(4);
  assert.deepEqual(heard.map(({ type }) => type).sort(), ["__error", "__subscribed", "n", "n"]);
  assert.deepEqual(await peer.settled(), []);
});

Deno.test("a hub reports an unreadable event only to clients that may receive it", async () => {
  using directory = temporaryDirectory();
  const file = `${directory.path}/tokens`;
  Deno.writeTextFileSync(file, "abc bob all\ndef alice all\n");
  const at = `${directory.path}/bus`;
  await using hub = await HubProcess.start("--tokens", file, at);
  const [bob, alice] = await Promise.all(
    ["abc", "def"].map((token) => RawWebSocket.connect(hub.port, { headers: { authorization: `Bearer ${token}` } })),
  );
  using _bob = bob;
  using _alice = alice;
  await bob.subscribe(">");
  await alice.subscribe(">");
  await using stream = await EventStream.open(`${hub.url}/sub/%3E`, { authorization: "Bearer def" });
  await using bus = new DirectoryBus(at);
  const id = plant(at, HUGE, "direct:bob");
  await bus.publish("n", "after");
  const toBob = await bob.take(2);
  assert.deepEqual(toBob.map(({ type }) => type).sort(), ["__error", "n"]);
  const told = toBob.find(({ type }) => type === "__error");
  assert.match(told?.payload.reason, /_direct:bob" .* 629145600 bytes/);
  assert.equal((await alice.hear()).payload, "after");
  using past = await RawWebSocket.connect(hub.port, { headers: { authorization: "Bearer def" } });
  await past.say({ type: "__subscribe", payload: { topic: ">", replay: "all" } });
  assert.deepEqual((await past.take(2)).map(({ type }) => type), ["n", "__subscribed"]);
  assert.equal(JSON.parse((await stream.event()).data).payload, "after");
  hub.running.signal("SIGTERM");
  assert.match((await hub.running.stderr.rest()).join("\n"), new RegExp(id.slice(20, 29)));
});

Deno.test("an event stream has an __error in place of an event of 600 MB, and can resume after it", async () => {
  using directory = temporaryDirectory();
  const { bus } = await poisoned(directory.path);
  await using _bus = bus;
  await using hub = await HubProcess.start(directory.path);
  await using stream = await EventStream.open(`${hub.url}/sub/%3E?replay=all`);
  const events = [await stream.event(), await stream.event(), await stream.event()];
  assert.deepEqual(events.map(({ event }) => event), ["message", "__error", "message"]);
  assert.match(JSON.parse(events[1].data).reason, REPORT);
  await using resumed = await EventStream.open(`${hub.url}/sub/%3E`, { "last-event-id": events[1].id ?? "" });
  assert.equal(JSON.parse((await resumed.event()).data).payload, "after");
});

Deno.test("a link logs an event of 600 MB once and copies the next", async () => {
  using directory = temporaryDirectory();
  const { bus } = await poisoned(directory.path);
  await using _bus = bus;
  await using target = new MemoryBus();
  const events = target.subscribe(">", REJECT_ON_LOSS);
  const log: string[] = [];
  const running = await link(bus, target, {
    cursor: `${directory.path}/cursor`,
    log: (message) => log.push(message),
  });
  assert.deepEqual(await takeTexts(events, 2), ["before", "after"]);
  await within(running.close(), "the end of the link");
  assert.equal(log.length, 1);
  assert.match(log[0], REPORT);
  // The next run with this cursor does not report it again.
  await bus.publish("n", "later");
  await using next = bus.subscribe(">", { ...REJECT_ON_LOSS, cursor: `${directory.path}/cursor` });
  assert.deepEqual(await takeTexts(next, 1), ["later"]);
});

Deno.test("ollie sub -f json and -f text report an event of 600 MB at each start, print the next and exit 1", async () => {
  using directory = temporaryDirectory();
  const { bus } = await poisoned(directory.path);
  await using _bus = bus;
  for (const format of ["json", "text", "json"]) {
    const { code, stdout, stderr } = await ollie(["sub", "-c2", "-f", format, directory.path]);
    assert.equal(code, 1);
    assert.match(stdout, /^[^\n]*before[^\n]*\n[^\n]*after[^\n]*\n$/);
    assert.match(stderr, new RegExp(`^ollie sub: ${REPORT.source}.*\n$`));
  }
});

Deno.test("ollie sub -f raw prints an event of 600 MB from its file, without holding it in memory", async () => {
  using directory = temporaryDirectory();
  const { bus, id } = await poisoned(directory.path);
  await using _bus = bus;
  for (const [format, size] of [["-fraw", HUGE + 11], ["-0", HUGE + 14]] as const) {
    const { stdout, stderr } = await shell(`ollie sub -v -c3 ${format} "$BUS" | wc -c`, {
      env: { BUS: directory.path },
    });
    assert.equal(stdout, `${size}\n`);
    assert(stderr.split("\n").includes(id), stderr);
  }
});

Deno.test("ollie sub -f raw takes less than 250 MB of memory for an event of 600 MB", async () => {
  using directory = temporaryDirectory();
  const { bus } = await poisoned(directory.path);
  await using _bus = bus;
  const [program, ...args] = [...OLLIE, "sub", "-m", "-fraw", directory.path];
  const child = new Deno.Command(program, { args, stdin: "null", stdout: "piped", stderr: "null" }).spawn();
  let bytes = 0;
  let peak = NaN;
  for await (const piece of child.stdout) {
    bytes += piece.length;
    if (bytes < HUGE + 11) continue;
    peak = Number(/VmHWM:\s+(\d+) kB/.exec(Deno.readTextFileSync(`/proc/${child.pid}/status`))?.[1]) * 1024;
    // The process exits when its reader has gone.
    break;
  }
  await child.status;
  assert(peak < 250_000_000, `${peak} bytes`);
});

Deno.test("ollie sub --cursor resumes after an event of 600 MB that it has printed", async () => {
  using directory = temporaryDirectory();
  const { bus } = await poisoned(directory.path);
  await using _bus = bus;
  const env = { BUS: directory.path };
  const first = await shell(`ollie sub -c2 --cursor "$BUS/cursor" "$BUS" | wc -c`, { env });
  assert.deepEqual([first.stdout, first.stderr], [`${HUGE + 8}\n`, ""]);
  const second = await shell(`ollie sub -c1 --cursor "$BUS/cursor" "$BUS"`, { env });
  assert.deepEqual([second.code, second.stdout, second.stderr], [0, "after", ""]);
});

Deno.test("ollie sub --cursor reports an event of 600 MB once", async () => {
  using directory = temporaryDirectory();
  const { bus } = await poisoned(directory.path);
  await using _bus = bus;
  const run = () => ollie(["sub", "-c1", "-ftext", "--cursor", `${directory.path}/cursor`, directory.path]);
  const [first, second] = [await run(), await run()];
  await bus.publish("n", "last");
  const third = await run();
  assert.deepEqual([first.code, first.stdout, first.stderr], [0, "n before\n", ""]);
  assert.deepEqual([second.code, second.stdout], [1, "n after\n"]);
  assert.match(second.stderr, REPORT);
  assert.deepEqual([third.code, third.stdout, third.stderr], [0, "n last\n", ""]);
});

Deno.test("ollie 9p reports an event of 600 MB, prints the next one, and exits with status 1", async () => {
  using directory = temporaryDirectory();
  await using bus = (await poisoned(directory.path)).bus;
  await using served = serve(bus);
  const args = ["9p", "-a", `unix:${served.path}`, "rdwrs", "event"];
  const { code, stdout, stderr } = await ollie(args, { stdin: "replay=all until=now" });
  assert.deepEqual([code, stdout], [1, "n before\nn after\n"]);
  assert.match(stderr, REPORT);
});

Deno.test("ollie hub --ntfy logs an event of 600 MB, and sends the next one", async () => {
  using directory = temporaryDirectory();
  await (await poisoned(directory.path)).bus.close();
  const { running, address } = await startHubWith("ntfy", [directory.path]);
  await using _ = running;
  assert.equal(await (await fetch(new URL("/n,huge/raw?poll=1", address))).text(), "before\nafter\n");
  assert.match(await running.stderr.next() ?? "", REPORT);
});

Deno.test("ollie hub --mqtt logs an event of 600 MB, and sends the next one", async () => {
  using directory = temporaryDirectory();
  const { running, address } = await startHubWith("mqtt", [directory.path]);
  await using _ = running;
  const client = await connectAsync(address);
  const received = new Promise((resolve) => client.once("message", resolve));
  await client.subscribeAsync("#");
  plant(directory.path, HUGE);
  plant(directory.path, 1, "after");
  assert.equal(await within(received, "the next event"), "after");
  assert.match(await running.stderr.next() ?? "", REPORT);
  await client.endAsync();
});
