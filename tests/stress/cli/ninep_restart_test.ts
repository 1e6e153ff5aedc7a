/** A 9P server that is killed and restarted while events are published: no event is lost or repeated. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { listenAt } from "../../../lib/servers/ninep/server/listen.ts";
import { listNames, readPayloads } from "../../backends/directory/bus_files.ts";
import { until, within } from "../../support/deadline.ts";
import { OLLIE, Running, startServer } from "../../support/ollie.ts";
import { freePort } from "../../support/ports.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** `ollie serve9p`, killed and restarted at one address. */
class Server implements AsyncDisposable {
  readonly address: string;
  readonly #bus: readonly string[];
  #running: Running;

  private constructor(running: Running, address: string, bus: readonly string[]) {
    this.#running = running;
    this.address = address;
    this.#bus = bus;
  }

  static async start(listen: string, ...bus: string[]): Promise<Server> {
    const { running, address } = await startServer("--listen", listen, ...bus);
    return new Server(running, address, bus);
  }

  /** Ends the server with SIGKILL, so that it sends nothing more to its clients. */
  async kill(): Promise<void> {
    this.#running.signal("SIGKILL");
    await this.#running[Symbol.asyncDispose]();
  }

  async restart(): Promise<void> {
    ({ running: this.#running } = await startServer("--listen", this.address, ...this.#bus));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#running[Symbol.asyncDispose]();
  }
}

for (const transport of ["unix", "tcp"]) {
  Deno.test(`ollie sub prints each event once when its 9P server is killed and restarted again and again (${transport})`, async () => {
    using directory = temporaryDirectory();
    const path = `${directory.path}/bus`;
    const listen = transport === "unix" ? `unix:${directory.path}/s` : `tcp:127.0.0.1:${await freePort()}`;
    await using server = await Server.start(listen, path);
    await using bus = new DirectoryBus(path);
    await using sub = await Running.sub("-m", "-f", "json", server.address);
    const ids: string[] = [];
    let heard = Promise.withResolvers<void>();
    const reading = (async () => {
      for (let line; (line = await sub.stdout.next()) !== undefined;) {
        const { id, payload } = JSON.parse(line);
        ids.push(id);
        if (payload === "last") return;
        heard.resolve();
        heard = Promise.withResolvers();
      }
    })();
    for (let round = 0; round < 6; round++) {
      const publishing = (async () => {
        for (let i = 0; i < 300; i++) {
          await bus.publish(`n.${round}`, `${i}`);
          // Let the other tasks of this process run.
          if (i % 10 === 0) await new Promise((resolve) => setTimeout(resolve));
        }
      })();
      // Kill the server in the middle of the events, after a different number of them each time.
      if (round > 0) await heard.promise;
      for (let i = 0; i < round % 3; i++) await heard.promise;
      await server.kill();
      await server.restart();
      await publishing;
      const expected = (round + 1) * 300;
      if (round % 2 === 0) await until(`${expected} events`, () => ids.length >= expected);
    }
    await bus.publish("n", "last");
    await reading;
    assert.deepEqual(ids, listNames(path));
    assert.equal(ids.length, 6 * 300 + 1);
  });
}

Deno.test("ollie sub that has received nothing yet prints the events that were published while its 9P server was down", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  await using server = await Server.start(`unix:${directory.path}/s`, path);
  await using bus = new DirectoryBus(path);
  await bus.publish("n", "old");
  await using idle = await Running.sub("-c", "3", "-f", "text", server.address);
  await using other = await Running.sub("-c", "1", "-e", "late", "-f", "text", server.address);
  await server.kill();
  for (const payload of ["1", "2"]) await bus.publish("n", payload);
  await bus.publish("late", "3");
  // Wait until they have tried to connect several times.
  {
    using listening = await listenAt({ transport: "unix", path: `${directory.path}/s` }, 0o600);
    for (let i = 0; i < 6; i++) (await within(listening.accept(), "another attempt"))?.close();
  }
  await server.restart();
  assert.deepEqual(await idle.stdout.rest(), ["n 1", "n 2", "late 3"]);
  assert.deepEqual(await other.stdout.rest(), ["late 3"]);
  assert.deepEqual([(await idle.status).code, (await other.status).code], [0, 0]);
});

Deno.test("ollie pub publishes each line, in order, and repeats few, when its 9P server is killed again and again", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  await using server = await Server.start(`unix:${directory.path}/s`, path);
  await using pub = new Running([...OLLIE, "pub", "-lv", server.address, "n"]);
  const kills = 8;
  const lines: string[] = [];
  const write = async (count: number) => {
    const next = Array.from({ length: count }, (_, i) => `${lines.length + i}`);
    lines.push(...next);
    await pub.write(next.map((line) => `${line}\n`).join(""));
  };
  for (let round = 0; round < kills; round++) {
    const before = listNames(path).length;
    await write(200);
    await until("some of them", () => listNames(path).length > before);
    await server.kill();
    await write(100);
    await server.restart();
  }
  await pub.closeInput();
  const ids = await pub.stdout.rest();
  assert.equal((await pub.status).code, 0);
  assert.equal(ids.length, lines.length);
  const there = readPayloads(path);
  assert.deepEqual([...new Set(there)], lines);
  assert(there.length <= lines.length + kills, `${there.length - lines.length} are there twice after ${kills} kills`);
  // Each reported id is the name of an event with that payload.
  assert.deepEqual(ids.map((id) => Deno.readTextFileSync(`${path}/events/${id}`)), lines);
});

Deno.test("ollie link copies all events from and to 9P servers that are killed again and again, without a cursor", async () => {
  using directory = temporaryDirectory();
  const [a, b] = ["a", "b"].map((name) => `${directory.path}/${name}`);
  await using from = await Server.start(`unix:${directory.path}/from`, a);
  await using to = await Server.start(`unix:${directory.path}/to`, b);
  await using link = await Running.link(from.address, to.address);
  await using bus = new DirectoryBus(a);
  const kills = 6;
  for (let round = 0; round < kills; round++) {
    const before = listNames(b).length;
    const publishing = (async () => {
      for (let i = 0; i < 200; i++) await bus.publish("n", `${round}.${i}`);
    })();
    await until("some of them", () => listNames(b).length > before);
    const server = round % 2 === 0 ? from : to;
    await server.kill();
    await server.restart();
    await publishing;
  }
  const expected = readPayloads(a);
  assert.equal(expected.length, 200 * kills);
  await until("all of them", () => new Set(readPayloads(b)).size === expected.length);
  link.signal("SIGTERM");
  assert.equal((await link.status).code, 0);
  const copied = readPayloads(b);
  assert.deepEqual([...new Set(copied)].toSorted(), expected.toSorted());
  // An event that was being published when the target was killed may be there twice.
  assert(copied.length <= expected.length + kills / 2, `${copied.length - expected.length} are there twice`);
});

Deno.test("ollie sub at a 9P server whose bus keeps nothing ends with status 1 and says that events may be missing", async () => {
  using directory = temporaryDirectory();
  await using server = await Server.start(`unix:${directory.path}/s`);
  await using sub = await Running.sub("-m", server.address);
  await server.kill();
  assert.equal((await sub.status).code, 1);
  const [said, ...more] = await sub.stderr.rest();
  assert.match(
    said,
    /^ollie sub: cannot resume at unix:\S+: the connection to unix:\S+ ended: .*, and its bus keeps no events; events may have been missed$/,
  );
  assert.deepEqual(more, []);
});
