/** `ollie link`: it copies each event, survives kills, and stops copying an event that comes back in a circle. */
import assert from "node:assert/strict";
import { DirectoryBus, openRawBus } from "../../../../lib/backends/mod.ts";
import { listNames, readPayloads } from "../../../backends/directory/bus_files.ts";
import { HubProcess } from "../../../servers/hub/hub_process.ts";
import { until, within } from "../../../support/deadline.ts";
import { end, OLLIE, ollie, Running, startServer } from "../../../support/ollie.ts";
import { take } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

Deno.test("a link copies new events that match its filter, to the byte and in order", async () => {
  using directory = temporaryDirectory();
  const [a, b] = ["a", "b"].map((name) => `${directory.path}/${name}`);
  await ollie(["pub", "-d", "old", a, "color"]);
  await using link = await Running.link("-e", "color", "-e", "session.>", a, b);
  await using bus = new DirectoryBus(a, { sync: false });
  const bytes = Uint8Array.from({ length: 100_000 }, (_, i) => i % 256);
  await bus.publish("number", "none");
  await bus.publish("session.a.b", bytes);
  for (let i = 0; i < 500; i++) await bus.publish("color", `${i}`);
  await until("all of them", () => listNames(b).length === 501);
  const [first, ...others] = listNames(b);
  assert.match(first, /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d,\d{9}Z_session\.a\.b$/);
  assert.deepEqual(Deno.readFileSync(`${b}/events/${first}`), bytes);
  assert.deepEqual(readPayloads(b).slice(1), Array.from({ length: 500 }, (_, i) => `${i}`));
  assert(others.every((name) => name.endsWith("Z_color")));
  assert.deepEqual(await end(link), []);

  // A subscriber to the target receives the copies as ordinary events.
  const { stdout } = await ollie(["sub", "-e", "color", "-f", "json", b]);
  assert.deepEqual(Object.keys(JSON.parse(stdout)), ["id", "time", "topic", "payload"]);
});

Deno.test("a link copies a topic with special characters from a directory, and reports one that no server accepts", async () => {
  using directory = temporaryDirectory();
  const [a, b] = ["a", "b"].map((name) => `${directory.path}/${name}`);
  Deno.mkdirSync(`${a}/events`, { recursive: true });
  const at = (second: number, topic: string) => `${a}/events/2026-05-08T12:34:0${second}.5Z_${topic}`;
  Deno.writeTextFileSync(at(1, "two words"), "1");
  Deno.writeTextFileSync(at(2, "a..b"), "2");
  Deno.writeTextFileSync(at(3, "__x"), "3");
  Deno.mkdirSync(at(4, "no-file"));
  await using link = await Running.link("--cursor", `${directory.path}/cursor`, a, b);
  await until("two events", () => listNames(b).length === 2);
  assert.deepEqual(listNames(b).map((name) => name.slice(name.indexOf("_") + 1)), ["two%2520words", "%255F_x"]);
  const [said, ...more] = await end(link, 1);
  assert.match(
    said,
    /^ollie link: the event "2026-05-08T12:34:02\.5Z_a\.\.b" is not copied: the topic "a\.\.b" has an /,
  );
  assert.deepEqual(more, []);
});

Deno.test("links in circles of two and of three buses copy each event once", async () => {
  for (const names of [["a", "b"], ["a", "b", "c"]]) {
    using directory = temporaryDirectory();
    const buses = names.map((name) => `${directory.path}/${name}`);
    await using links = new AsyncDisposableStack();
    const running: Running[] = [];
    for (const [i, from] of buses.entries()) {
      const to = buses[(i + 1) % buses.length];
      running.push(links.use(await Running.link("--cursor", `${directory.path}/cursor${i}`, from, to)));
    }
    const count = 200;
    await Promise.all(buses.map(async (path, side) => {
      await using bus = new DirectoryBus(path, { sync: false });
      for (let i = 0; i < count; i++) {
        await bus.publish(`n.${side}`, `${side}.${i}`);
        if (i % 10 === 0) await new Promise((resolve) => setTimeout(resolve, 1));
      }
    }));
    const total = count * buses.length;
    for (const bus of buses) await until(`${total} events`, () => listNames(bus).length >= total);
    // This event was published last. It arrives after any event that a circle would repeat.
    await ollie(["pub", "-d", "last", buses[0], "n.last"]);
    for (const bus of buses) await until("the last one", () => listNames(bus).some((name) => name.endsWith("_n.last")));
    for (const link of running) assert.deepEqual(await end(link), []);
    const expected = buses.flatMap((_, side) => Array.from({ length: count }, (_, i) => `${side}.${i}`));
    for (const bus of buses) {
      const payloads = readPayloads(bus);
      assert.deepEqual(payloads.toSorted(), [...expected, "last"].sort(), `${bus} of ${names}`);
      // The events of one publisher are in order on every bus.
      for (const side of buses.keys()) {
        const ours = payloads.filter((payload) => payload.startsWith(`${side}.`));
        assert.deepEqual(ours, Array.from({ length: count }, (_, i) => `${side}.${i}`));
      }
      assert.equal(Array.from(Deno.readDirSync(`${bus}/via`)).length, total + 1 - count - (bus === buses[0] ? 1 : 0));
    }
  }
});

Deno.test("a link reports events that its target refuses, and copies the next ones", async () => {
  using directory = temporaryDirectory();
  const a = `${directory.path}/a`;
  const tokens = `${directory.path}/tokens`;
  Deno.writeTextFileSync(tokens, "secret mirror pub=color.> link\n");
  await using hub = await HubProcess.start("--max-message", "1K", "--tokens", tokens, `${directory.path}/b`);
  const address = `ws://:secret@127.0.0.1:${hub.port}`;
  await using link = await Running.link(a, address);
  await using bus = new DirectoryBus(a);
  await bus.publish("color.a", "x".repeat(2000));
  await bus.publish("number", "1");
  await bus.publish("color.b", "red");
  await until("the last", () => listNames(`${directory.path}/b`).length === 1);
  const said = await end(link, 1);
  assert.equal(said.length, 2);
  assert.match(
    said[0],
    /^ollie link: the event "\S+_color\.a" is not copied: ws:\S+: this message is too large: 1024 bytes/,
  );
  assert.match(said[1], /^ollie link: the event "\S+_number" is not copied: ws:\S+: mirror may not publish "number"$/);
  assert(!said.join().includes("secret"));
});

Deno.test("a link retries when its target fails, such as a directory that it cannot write to", async () => {
  using directory = temporaryDirectory();
  const [a, b] = ["a", "b"].map((name) => `${directory.path}/${name}`);
  await using link = await Running.link("--cursor", `${directory.path}/cursor`, a, b);
  Deno.mkdirSync(b, { recursive: true });
  Deno.writeTextFileSync(`${b}/events`, "");
  await using bus = new DirectoryBus(a);
  for (let i = 0; i < 10; i++) await bus.publish("n", `${i}`);
  assert.match(await link.stderr.next() ?? "", /^ollie link: cannot publish to .*; retrying until it works$/);
  Deno.removeSync(`${b}/events`);
  assert.equal(await link.stderr.next(), `ollie link: ${b} is back`);
  await until("all of them", () => listNames(b).length === 10);
  assert.deepEqual(await end(link), []);
  // The events that were in flight when the target failed may arrive in another order.
  assert.deepEqual(readPayloads(b).toSorted(), Array.from({ length: 10 }, (_, i) => `${i}`));
});

Deno.test("a link reports removed events once and continues", async () => {
  using directory = temporaryDirectory();
  const [a, b] = ["a", "b"].map((name) => `${directory.path}/${name}`);
  await using bus = new DirectoryBus(a);
  const run = async (count: number, status = 0) => {
    await using link = await Running.link("--cursor", `${directory.path}/cursor`, a, b);
    await until(`${count} events`, () => listNames(b).length === count);
    return await end(link, status);
  };
  await bus.publish("n", "1");
  assert.deepEqual(await run(1), []);
  for (const payload of ["2", "3", "4"]) await bus.publish("n", payload);
  await ollie(["prune", "--keep", "1", a]);
  const [said, ...more] = await run(2, 1);
  assert.match(said, /^ollie link: .* were removed before they were read$/);
  assert.deepEqual([more, readPayloads(b)], [[], ["1", "4"]]);
  await bus.publish("n", "5");
  assert.deepEqual(await run(3), []);
});

Deno.test("an event keeps its via through hubs and 9P servers, which show it only to clients that ask for it", async () => {
  using directory = temporaryDirectory();
  const [a, b] = ["a", "b"].map((name) => `${directory.path}/${name}`);
  await using hub = await HubProcess.start(b);
  const { running, address } = await startServer("--listen", `unix:${directory.path}/s`, `ws://127.0.0.1:${hub.port}`);
  await using _running = running;
  await using links = new AsyncDisposableStack();
  links.use(await Running.link(a, address));
  await ollie(["pub", "-d", "red", a, "color"]);
  const identity = await new DirectoryBus(a).identity();
  for (const where of [b, `ws://127.0.0.1:${hub.port}`, address]) {
    await using bus = await openRawBus(where);
    await using events = bus.subscribe("color", { from: "start" });
    const [event] = await take(events, 1);
    assert.deepEqual(event.via, [identity], where);
    assert.equal(await bus.identity(), await new DirectoryBus(b).identity(), where);
  }
  const asked = await ollie(["9p", "-a", address, "read", "id"]);
  assert.equal(asked.stdout.trim(), await new DirectoryBus(b).identity());
  const { stdout } = await ollie(["sub", "-H", "-f", "json", address]);
  assert(!stdout.includes("via"), stdout);
  const response = await fetch(`${hub.url}/sub/color?replay=all`);
  for await (const chunk of response.body ?? []) {
    const text = new TextDecoder().decode(chunk);
    assert(!text.includes("via"), text);
    if (text.includes("red")) break;
  }
});

Deno.test("a signal ends ollie link while a server does not answer", async () => {
  using directory = temporaryDirectory();
  for (const address of ["ws://HOST", "tcp:HOST", "nats://HOST/app", "redis://HOST/app"]) {
    using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
    const target = address.replace("HOST", `127.0.0.1:${listener.addr.port}`);
    await using running = new Running([...OLLIE, "link", directory.path, target]);
    using _ = await within(listener.accept(), "the connection");
    running.signal("SIGTERM");
    assert.deepEqual([(await running.status).code, await running.stderr.rest()], [0, []], address);
  }
});

for (const hasCursor of [false, true]) {
  Deno.test(`a stopped link ${hasCursor ? "with a cursor succeeds" : "fails"} if its target does not answer`, async () => {
    using directory = temporaryDirectory();
    const a = `${directory.path}/a`;
    const { running, address } = await startServer("--listen", "tcp:127.0.0.1:0", "mem:");
    await using server = running;
    await using link = await Running.link(...hasCursor ? ["--cursor", `${directory.path}/cursor`] : [], a, address);
    server.signal("SIGSTOP");
    await using bus = new DirectoryBus(a);
    await bus.publish("color", "red");
    assert.match(await link.stderr.next() ?? "", /does not answer/);
    const expected = hasCursor
      ? `stopped before ${address} had all events; the next run resumes at the cursor`
      : `cannot copy all events from ${a} to ${address}: the link has stopped, and may have lost ` +
        "1 unacknowledged event; use a cursor, so that the next run resumes";
    assert.equal((await end(link, hasCursor ? 0 : 1)).at(-1), `ollie link: ${expected}`);
  });
}

Deno.test("a link takes $OLLIE_BUS for the operand -", async () => {
  using directory = temporaryDirectory();
  const [a, b] = ["a", "b"].map((name) => `${directory.path}/${name}`);
  await ollie(["pub", "-d", "red", a, "color"]);
  await using _link = new Running(["env", `OLLIE_BUS=${a}`, ...OLLIE, "link", "--cursor", `${a}.cursor`, "-", b]);
  await until("the copy", async () => (await ollie(["events", b])).stdout === "red\n");
});
