/** A server without a stream sends only the events that are wanted, each once, while subscriptions come and go. */
import assert from "node:assert/strict";
import { parseNatsAddress } from "../../../../lib/backends/nats/address.ts";
import {
  SubjectInterest,
  type SubjectInterestOptions,
} from "../../../../lib/backends/nats/live/shared_subscription.ts";
import { ServerConnection } from "../../../../lib/backends/nats/server_connection.ts";
import { writeAll } from "../../../servers/hub/bytes_reader.ts";
import { until, within } from "../../../support/deadline.ts";
import { NatsServer } from "./nats_server.ts";

/** Subjects that all include `p.a.b`. */
const OVERLAPPING = ["p.a.b", "p.a.*", "p.*.b", "p.>"];

/** An interest on a new server, and what it receives. */
async function testInterest(
  options: Partial<SubjectInterestOptions>,
  run: (interest: SubjectInterest, received: string[], server: NatsServer) => Promise<void>,
): Promise<void> {
  await using server = await NatsServer.start();
  const connection = await ServerConnection.open(parseNatsAddress(server.url("p")));
  const received: string[] = [];
  const interest = new SubjectInterest(connection, {
    catchAllSubject: "p.>",
    onMessage: (message) => received.push(message.string()),
    onLost: (error) => received.push(error.message),
    ...options,
  });
  try {
    await run(interest, received, server);
  } finally {
    interest.end();
    await connection.close();
  }
}

Deno.test("each event arrives once, in order, while overlapping subjects come and go", async () => {
  await testInterest({ unusedMs: 1 }, async (interest, received, server) => {
    const nats = await server.connect();
    await interest.acquire("p.a.b");
    let sent = 0;
    for (let round = 0; round < 500; round++) {
      const held = OVERLAPPING[round % OVERLAPPING.length];
      const next = OVERLAPPING[(round + 1) % OVERLAPPING.length];
      for (let i = 0; i < 20; i++) nats.publish("p.a.b", `${sent++}`);
      const started = interest.acquire(next);
      for (let i = 0; i < 20; i++) nats.publish("p.a.b", `${sent++}`);
      await started;
      // The timer drops this subject while events come.
      interest.release(held);
      if (round % 10 === 0) await new Promise((resolve) => setTimeout(resolve, 2));
    }
    await until("the last event", () => received.at(-1) === `${sent - 1}`);
    assert.deepEqual(received, Array.from({ length: sent }, (_, i) => `${i}`));
    await nats.close();
  });
});

Deno.test("a subject that no reader wants is dropped after a while, unless it is wanted again", async () => {
  await testInterest({ unusedMs: 50 }, async (interest, received, server) => {
    const subscriptions = async () => (await server.clients())[0].subscriptions;
    const nats = await server.connect();
    for (const subject of ["p.a", "p.b", "p.b"]) await interest.acquire(subject);
    interest.release("p.a");
    interest.release("p.b");
    assert.equal(interest.acquire("p.a"), undefined, "the server still sends its events");
    interest.release("p.a");
    await until("the end of one subscription", async () => await subscriptions() === 1);
    nats.publish("p.a", "unwanted");
    nats.publish("p.b", "wanted");
    await until("the event", () => received.length > 0);
    assert.deepEqual(received, ["wanted"]);
    await nats.close();
  });
});

Deno.test("thousands of subjects that are unwanted at once are all dropped", async () => {
  await testInterest({ unusedMs: 1 }, async (interest, _, server) => {
    const subjects = Array.from({ length: 5000 }, (_, i) => [`p.${i}`, `p.${i}.*`]).flat();
    await Promise.all(subjects.map((subject) => interest.acquire(subject)));
    assert.equal((await server.clients())[0].subscriptions, subjects.length);
    for (const subject of subjects) interest.release(subject);
    await until("the end of all subscriptions", async () => (await server.clients())[0].subscriptions === 0);
  });
});

Deno.test("all events come while more subjects are wanted than there may be subscriptions", async () => {
  await testInterest({ unusedMs: 1, maxSubscriptions: 2 }, async (interest, received, server) => {
    const nats = await server.connect();
    const subjects = ["p.a", "p.b", "p.c", "p.d"];
    for (const subject of subjects) await interest.acquire(subject);
    assert.equal((await server.clients())[0].subscriptions, 3);
    for (const subject of [...subjects, "p.e"]) nats.publish(subject, subject);
    await until("all events", () => received.length === 5);
    for (const subject of ["p.c", "p.d"]) interest.release(subject);
    await until("the end of one subscription", async () => (await server.clients())[0].subscriptions === 2);
    for (const subject of ["p.e", ...subjects]) nats.publish(subject, subject);
    await until("the wanted events", () => received.length === 7);
    assert.deepEqual(received, [...subjects, "p.e", "p.a", "p.b"]);
    await nats.close();
  });
});

Deno.test("a lost connection that the server believes to be open takes no events from the new one", async () => {
  await using server = await NatsServer.start();
  await using halfOpen = new HalfOpenProxy(server.port);
  const address = parseNatsAddress(`nats://127.0.0.1:${halfOpen.port}/p`);
  const connection = await ServerConnection.open(address);
  const received: string[] = [];
  const interest = new SubjectInterest(connection, {
    catchAllSubject: "p.>",
    onMessage: (message) => received.push(message.string()),
    onLost: (error) => received.push(error.message),
  });
  const back = Promise.withResolvers<void>();
  connection.addListener({
    onDisconnect: () => interest.replaceQueueGroup(),
    onReconnect: back.resolve,
    onLost: back.reject,
  });
  await interest.acquire("p.*");
  halfOpen.disconnectClients();
  await within(back.promise, "the new connection");
  await connection.nats.flush();
  assert.equal((await server.clients()).length, 2);
  const nats = await server.connect();
  const events = Array.from({ length: 100 }, (_, i) => `${i}`);
  for (const event of events) nats.publish("p.a", event);
  await nats.flush();
  await connection.nats.flush();
  assert.deepEqual(received, events);
  interest.end();
  await connection.close();
  await nats.close();
});

/** Forwards connections to a server. It can close the clients' ends alone, so that the server does not learn of it. */
class HalfOpenProxy implements AsyncDisposable {
  readonly #listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  readonly #clients = new Set<Deno.Conn>();
  readonly #servers = new Set<Deno.Conn>();
  readonly #serving: Promise<void>;

  constructor(port: number) {
    this.#serving = this.#serve(port);
  }

  get port(): number {
    return this.#listener.addr.port;
  }

  async #serve(port: number): Promise<void> {
    const copying: Promise<void>[] = [];
    for await (const client of this.#listener) {
      const server = await Deno.connect({ hostname: "127.0.0.1", port });
      this.#clients.add(client);
      this.#servers.add(server);
      copying.push(copy(client, server), copy(server, client));
    }
    await Promise.all(copying);
  }

  disconnectClients(): void {
    for (const client of this.#clients) client.close();
    this.#clients.clear();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#listener.close();
    this.disconnectClients();
    for (const server of this.#servers) server.close();
    await this.#serving;
  }
}

/** Copies what a connection sends, until one of the two has closed. */
async function copy(from: Deno.Conn, to: Deno.Conn): Promise<void> {
  const buffer = new Uint8Array(64 * 1024);
  try {
    for (let count; (count = await from.read(buffer)) !== null;) await writeAll(to, buffer.subarray(0, count));
  } catch {
    // The test has closed one of them.
  }
}
