/**
 * The cost of events that a hub does not want. Some hubs read all events, and others only the 1 % that their clients
 * want. To tell reading from sending, some of the hubs read events that no client receives.
 */
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { RUN, temporaryDirectory } from "../measure.ts";
import { NatsServer } from "../nats_server.ts";
import { Server } from "../server.ts";
import { Client, startHub } from "./client.ts";
import { type Cost, repeated } from "./cost.ts";

const CONNECTIONS = 1000;
/** Number of groups of topics. Each hub of a pair wants one group, and each of its clients one topic of that group. */
const GROUPS = 100;
const HUBS = 2;
const ROUNDS = 3;
/** Minimum time between two bursts of events, in milliseconds, so that the hubs read each burst by itself. */
const PAUSE_MS = 5;

const PAYLOAD = new TextEncoder().encode("x".repeat(100));
const RELAY = new URL("relay.ts", import.meta.url).pathname;

/** Two servers that read the events with a prefix. All prefixes have the same length. */
interface Pair {
  readonly prefix: string;
  readonly servers: readonly Server[];
  /** Resolves when a client has received its next event. `undefined` if the servers send none. */
  readonly received?: (server: number, client: number) => Promise<unknown>;
  /** Resolves when clients have received the event `end`. `undefined` if the servers need not be waited for. */
  readonly ended?: () => Promise<unknown>;
}

/** Measures the hubs. */
export async function interest(): Promise<Cost[]> {
  using directory = temporaryDirectory();
  await using stack = new AsyncDisposableStack();
  const nats = stack.use(await NatsServer.start(directory.path));
  const publisher = await connect({ servers: nats.address });
  stack.defer(() => publisher.close());

  /** Starts two hubs. Each has a client for each filter that a function returns. */
  const start = async (prefix: string, filtersOf: (hub: number) => readonly string[]) => {
    const servers: Server[] = [];
    const clients: Client[][] = [];
    for (let hub = 0; hub < HUBS; hub++) {
      const filters = filtersOf(hub);
      servers.push(stack.use(await startHub(`nats://${nats.address}/${prefix}`)));
      clients.push(await Client.connectMany(filters.length, `ws://127.0.0.1:${servers[hub].port}/`));
      stack.defer(() => clients[hub].forEach((client) => client.close()));
      await Promise.all(clients[hub].map((client, i) => client.subscribe(filters[i])));
    }
    return { prefix, servers, received: (hub: number, client: number) => clients[hub][client].next(1) };
  };
  const users = Array.from({ length: CONNECTIONS }, (_, i) => `user:${i}`);
  const sending = await start("send", (hub) => users.map((user) => `group${hub}.${user}`));
  // NATS has no subject for `none:*`, since its wildcards match only whole segments. So these hubs read all topics of
  // the group, or of all groups, and deliver none of them.
  const { received: _, ...reading } = await start("read", (hub) => [`group${hub}.none:*`]);
  const { received: ended, ...full } = await start("full", () => ["end", "*.none:*"]);
  const readingAll = { ...full, ended: () => Promise.all(full.servers.map((_, hub) => ended(hub, 0))) };
  const relays = await startRelays(nats, stack);

  const cpu = "µs CPU";
  return await repeated(
    [
      ["a hub reads 100 events", cpu],
      ["it reads only the events that it wants, 50 of them at once", cpu],
      ["the same", "% of reading all"],
      ["it sends that event to its client", cpu],
      ["it reads only the events that it wants, one at a time", cpu],
      ["the same", "% of reading all"],
      ["it sends that event to its client", cpu],
      ["the same work in a program without a hub, one at a time", cpu],
      ["bytes from NATS for the event that a hub wants", "% of those for all"],
    ],
    async () => {
      const all = await measure(publisher, nats, [readingAll], 50, 20);
      const many = await measure(publisher, nats, [reading, sending], 50, 60);
      const single = await measure(publisher, nats, [reading, sending, relays], 1, 1000);
      return [
        all.cpu[0],
        ...[many, single].flatMap(({ cpu: [read, both] }) => [read, read / all.cpu[0] * 100, both - read]),
        single.cpu[2],
        many.bytes / all.bytes * 100,
      ];
    },
    ROUNDS,
  );
}

/** Starts two programs that only read events and send them to a client. */
async function startRelays(nats: NatsServer, stack: AsyncDisposableStack): Promise<Pair> {
  const prefix = "pass";
  const servers: Server[] = [];
  const clients: Deno.Conn[] = [];
  for (let hub = 0; hub < HUBS; hub++) {
    const command = [...RUN, "--allow-net", RELAY, nats.address, `${prefix}.group${hub}.*`];
    servers.push(stack.use(await Server.start(command, "stderr")));
    clients.push(stack.use(await Deno.connect({ hostname: "127.0.0.1", port: servers[hub].port })));
  }
  const buffer = new Uint8Array(1024);
  return { prefix, servers, received: (hub) => clients[hub].read(buffer) };
}

/**
 * Publishes bursts of events. Each server wants one event in a hundred.
 *
 * @param wanted number of events in a burst that a server wants
 * @returns the mean costs of a hundred events for one server: processor time of each pair in microseconds, and bytes
 * from NATS
 */
async function measure(
  publisher: NatsConnection,
  nats: NatsServer,
  pairs: readonly Pair[],
  wanted: number,
  bursts: number,
): Promise<{ readonly cpu: readonly number[]; readonly bytes: number }> {
  const cpuOf = ({ servers }: Pair) => servers.reduce((sum, { cpu }) => sum + cpu, 0);
  const [bytesBefore, cpuBefore] = [await nats.bytesToOllie(), pairs.map(cpuOf)];
  for (let burst = 0; burst < bursts; burst++) {
    const done: unknown[] = [new Promise((resolve) => setTimeout(resolve, PAUSE_MS))];
    for (const { prefix, received, ended } of pairs) {
      for (let i = 0; i < wanted; i++) {
        const user = (burst * wanted + i) % CONNECTIONS;
        for (let hub = 0; hub < HUBS; hub++) done.push(received?.(hub, user));
        for (let group = 0; group < GROUPS; group++) publisher.publish(`${prefix}.group${group}.user:${user}`, PAYLOAD);
      }
      done.push(ended?.());
      if (ended !== undefined) publisher.publish(`${prefix}.end`, PAYLOAD);
    }
    await Promise.all(done);
  }
  const events = bursts * wanted * HUBS;
  return {
    cpu: pairs.map((pair, i) => (cpuOf(pair) - cpuBefore[i]) * 1000 / events),
    bytes: (await nats.bytesToOllie() - bytesBefore) / events / pairs.length,
  };
}
