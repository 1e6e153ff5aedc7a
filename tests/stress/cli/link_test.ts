/** `ollie link` under load, while processes are killed and stopped. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { listNames, readPayloads } from "../../backends/directory/bus_files.ts";
import { HubProcess } from "../../servers/hub/hub_process.ts";
import { until } from "../../support/deadline.ts";
import { end, ollie, Running, startServer } from "../../support/ollie.ts";
import { freePort } from "../../support/ports.ts";
import { exists, temporaryDirectory } from "../../support/temporary.ts";

Deno.test("a link that is killed again and again loses no event and repeats few", async () => {
  using directory = temporaryDirectory();
  const [a, b] = ["a", "b"].map((name) => `${directory.path}/${name}`);
  const count = 5000;
  const kills = 10;
  const publishing = (async () => {
    await using bus = new DirectoryBus(a);
    for (let i = 0; i < count; i++) {
      await bus.publish("n", `${i}`);
      if (i % 20 === 0) await new Promise((resolve) => setTimeout(resolve, 5));
    }
  })();
  for (let run = 0; run < kills; run++) {
    await using link = await Running.link("--cursor", `${directory.path}/cursor`, a, b);
    const before = listNames(b).length;
    const most = Math.floor(Math.random() * count / kills);
    await until("some more", () => listNames(b).length >= Math.min(count, before + most));
    link.signal("SIGKILL");
  }
  await publishing;
  await using link = await Running.link("--cursor", `${directory.path}/cursor`, a, b);
  const copied = () => new Set(readPayloads(b));
  await until("all of them", () => listNames(b).length >= count && copied().size === count);
  assert.deepEqual(await end(link), []);
  // At most the events that were in flight, which are few when the target is a directory.
  assert(listNames(b).length <= count + 50 * kills, `${listNames(b).length - count} are repeated`);
});

for (
  const [what, serve] of [
    ["a hub", async (bus: string, directory: string) => {
      const port = exists(`${directory}/port`) ? Deno.readTextFileSync(`${directory}/port`) : await freePort();
      const hub = await HubProcess.start("--listen", `127.0.0.1:${port}`, bus);
      Deno.writeTextFileSync(`${directory}/port`, `${hub.port}`);
      return { running: hub.running, address: hub.url.replace("http", "ws") };
    }],
    ["a 9P server", (bus: string, directory: string) => startServer("--listen", `unix:${directory}/s`, bus)],
  ] as const
) {
  Deno.test(`a link to ${what} survives its restart, and a second link copies the events from there`, async () => {
    using directory = temporaryDirectory();
    const [a, b] = ["a", "b"].map((name) => `${directory.path}/${name}`);
    const first = await serve(b, directory.path);
    await using there = await Running.link(a, first.address);
    await using bus = new DirectoryBus(a);
    await bus.publish("n", "1");
    await until("the first", () => listNames(b).length === 1);
    await first.running[Symbol.asyncDispose]();
    for (let i = 2; i < 100; i++) await bus.publish("n", `${i}`);
    assert.match(
      await there.stderr.next() ?? "",
      /retrying until it works|does not answer; events wait until it does/,
    );
    const second = await serve(b, directory.path);
    await using _server = second.running;
    assert.equal(await there.stderr.next(), `ollie link: ${first.address} is back`);
    // A server may have received an event without acknowledging it, so the target may have one event twice.
    await until("all of them", () => new Set(readPayloads(b)).size >= 99);
    assert.deepEqual([...new Set(readPayloads(b))], Array.from({ length: 99 }, (_, i) => `${i + 1}`));

    // The link back makes it a circle.
    await using back = await Running.link(first.address, a);
    await ollie(["pub", "-d", "from b", b, "n"]);
    await until("the one from b", () => readPayloads(a).at(-1) === "from b");
    await bus.publish("n", "from a");
    await until("the one from a", () => readPayloads(b).at(-1) === "from a");
    assert.deepEqual([await end(there), await end(back)], [[], []]);
    assert.deepEqual(readPayloads(a).slice(-2), ["from b", "from a"]);
    assert.deepEqual(readPayloads(b).slice(-2), ["from b", "from a"]);
  });

  Deno.test(`a link from ${what} with a cursor loses no event when the source is restarted`, async () => {
    using directory = temporaryDirectory();
    const [a, b] = ["a", "b"].map((name) => `${directory.path}/${name}`);
    const first = await serve(a, directory.path);
    await using bus = new DirectoryBus(a);
    await bus.publish("n", "0");
    await using link = await Running.link("--cursor", `${directory.path}/cursor`, first.address, b);
    await until("the first", () => listNames(b).length === 1);
    await first.running[Symbol.asyncDispose]();
    for (let i = 1; i < 100; i++) await bus.publish("n", `${i}`);
    await using _server = (await serve(a, directory.path)).running;
    for (let i = 100; i < 200; i++) await bus.publish("n", `${i}`);
    await until("all of them", () => listNames(b).length >= 200);
    await end(link);
    assert.deepEqual(readPayloads(b), Array.from({ length: 200 }, (_, i) => `${i}`));
  });

  Deno.test(`a link refuses to copy between a bus and ${what} that serves it`, async () => {
    using directory = temporaryDirectory();
    const a = `${directory.path}/a`;
    const { running, address } = await serve(a, directory.path);
    await using _server = running;
    for (const [from, to] of [[a, address], [address, a]]) {
      const { code, stderr } = await ollie(["link", from, to]);
      assert.equal(code, 1);
      assert.equal(stderr, `ollie link: cannot link ${from} to ${to}: they are the same bus; name another bus\n`);
    }
  });

  Deno.test(`a link refuses a cursor for ${what} that keeps no events`, async () => {
    using directory = temporaryDirectory();
    const { running, address } = await serve("mem:", directory.path);
    await using _server = running;
    const paths = ["cursor", "a"].map((name) => `${directory.path}/${name}`);
    const { code, stderr } = await ollie(["link", "--cursor", paths[0], address, paths[1]]);
    assert.equal(code, 1);
    assert.match(stderr, /^ollie link: [^\n]*keeps no events[^\n]*\n$/);
  });
}

Deno.test("a link whose target is stopped uses little memory, and continues when the target does", async () => {
  using directory = temporaryDirectory();
  const [a, b] = ["a", "b"].map((name) => `${directory.path}/${name}`);
  const { running: server, address } = await startServer("--listen", `unix:${directory.path}/s`, b);
  await using _server = server;
  await using link = await Running.link(a, address);
  await using bus = new DirectoryBus(a);
  await bus.publish("n", "first");
  await until("the first", () => listNames(b).length === 1);
  const before = link.peakMemory;
  server.signal("SIGSTOP");
  const count = 3000;
  for (let i = 0; i < count; i++) await bus.publish("n", `${i} ${"x".repeat(60_000)}`);
  assert.equal(await link.stderr.next(), `ollie link: ${address} does not answer; events wait until it does`);
  const grown = link.peakMemory - before;
  server.signal("SIGCONT");
  assert.equal(await link.stderr.next(), `ollie link: ${address} is back`);
  await until("all of them", () => listNames(b).length === count + 1);
  assert.deepEqual(await end(link), []);
  // The link has copied 180 MB.
  assert(grown < 100_000_000, `${grown} bytes more`);
});

Deno.test("a link reports many refused events, also if the hub closes its connection for them", async () => {
  using directory = temporaryDirectory();
  const a = `${directory.path}/a`;
  const tokens = `${directory.path}/tokens`;
  Deno.writeTextFileSync(tokens, "secret mirror pub=color link\n");
  await using hub = await HubProcess.start("--tokens", tokens, `${directory.path}/b`);
  await using bus = new DirectoryBus(a);
  const count = 150;
  for (let i = 0; i < count; i++) await bus.publish("number", `${i}`);
  await bus.publish("color", "red");
  const address = `ws://:secret@127.0.0.1:${hub.port}`;
  await using link = await Running.link("--cursor", `${directory.path}/cursor`, a, address);
  await until("the event that is allowed", () => listNames(`${directory.path}/b`).length > 0);
  const said = await end(link, 1);
  assert.equal(said.filter((line) => line.includes("may not publish")).length, count);
  // The hub may have received this event without acknowledging it. Then the link has sent it twice.
  assert.deepEqual([...new Set(readPayloads(`${directory.path}/b`))], ["red"]);
});

Deno.test("a link whose token does not allow links loses no event, and continues once it does", async () => {
  using directory = temporaryDirectory();
  const [a, b] = ["a", "b"].map((name) => `${directory.path}/${name}`);
  const tokens = `${directory.path}/tokens`;
  await using bus = new DirectoryBus(a);
  for (const payload of ["1", "2"]) await bus.publish("n", payload);
  for (const [words, isTaken] of [["pub=>", false], ["pub=> link", true]] as const) {
    Deno.writeTextFileSync(tokens, `secret carol ${words}\n`);
    await using hub = await HubProcess.start("--tokens", tokens, b);
    await using link = await Running.link(
      "--cursor",
      `${directory.path}/cursor`,
      a,
      `ws://:secret@127.0.0.1:${hub.port}`,
    );
    if (isTaken) {
      await until("both events", () => listNames(b).length === 2);
    } else {
      assert.match(
        await link.stderr.next() ?? "",
        /: cannot publish "n" with "via": carol lacks the permission "link"; the operator .*; retrying until it works$/,
      );
      assert.deepEqual(listNames(b), []);
    }
    await end(link);
  }
  assert.deepEqual(readPayloads(b), ["1", "2"]);
});
