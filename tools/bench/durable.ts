/**
 * The rate at which a hub on a disk acknowledges events, by protocol, with and without a token. A token adds a header
 * to each event.
 */
import { connectAsync } from "mqtt";
import { TOKEN_PROTOCOL_PREFIX } from "../../lib/protocols/credentials.ts";
import { PLAIN_PROTOCOL } from "../../lib/protocols/hub/subprotocols.ts";
import { Spoke } from "../../lib/spoke/mod.ts";
import { OLLIE } from "../../tests/support/ollie.ts";
import { freePort } from "../../tests/support/ports.ts";
import { execute, measurePerSecond, type Row, runInterleaved } from "./measure.ts";
import { Server } from "./server.ts";

const ROUNDS = 3;
const IN_FLIGHT = 100;
const EVENTS = 10_000;
const PAYLOAD = "x".repeat(100);

/** The ports of a hub, and the token that it needs. */
interface Hub {
  readonly port: number;
  readonly mqttPort: number;
  readonly token?: string;
}

/** A connection to a hub. `publish` resolves with the acknowledgement. */
interface Client extends Disposable {
  publish(): Promise<unknown>;
}

const CLIENTS = { WebSocket: connectWebSocket, POST: connectHttp, MQTT: connectMqtt };

/** Runs the benchmarks of a hub on a disk. */
export async function benchDurable(scratch: string): Promise<Row[]> {
  const tokens = `${scratch}/tokens`;
  const token = (await execute([...OLLIE, "token", "add", tokens, "bench"], { stderr: "null" })).trim();
  const rows: Row[] = [];
  for (const [protocol, connect] of Object.entries(CLIENTS)) {
    for (const hasToken of [false, true]) {
      const options = hasToken ? ["--tokens", tokens] : [];
      const rate = (...extraArgs: string[]) => () =>
        measure(
          Deno.makeTempDirSync({ dir: scratch }),
          connect,
          [...options, ...extraArgs],
          hasToken ? token : undefined,
        );
      const [value, unsynced] = await runInterleaved(ROUNDS, rate(), rate("--no-sync"));
      const label = `${protocol}${hasToken ? ", with a token" : ""}`;
      rows.push({ label, unit: "/s", value, baseline: ["`--no-sync`", unsynced] });
    }
  }
  const [value, bare] = await runInterleaved(
    ROUNDS,
    () => measure(Deno.makeTempDirSync({ dir: scratch }), connectSpoke, [], undefined),
    () => measure(Deno.makeTempDirSync({ dir: scratch }), connectWebSocket, [], undefined),
  );
  return [...rows, { label: "`Spoke`", unit: "/s", value, baseline: ["WebSocket", bare] }];
}

async function measure(
  bus: string,
  connect: (hub: Hub) => Promise<Client>,
  options: readonly string[],
  token: string | undefined,
): Promise<number> {
  // The writes of the last round would slow the syncs of this one.
  await execute(["sync", "-f", bus]);
  const mqttPort = await freePort();
  const command = [...OLLIE, "hub", "--listen", "127.0.0.1:0", "--mqtt", `${mqttPort}`, ...options, bus];
  await using server = await Server.start(command, "stderr", {}, "any core");
  using client = await connect({ port: server.port, mqttPort, token });
  return await measureRate(client.publish, IN_FLIGHT, EVENTS);
}

/** Returns the events a second that are acknowledged with a number of them in flight, after a warm-up. */
export async function measureRate(
  publish: (slot: number) => Promise<unknown>,
  inFlight: number,
  events: number,
): Promise<number> {
  const publishMany = (count: number) =>
    Promise.all(Array.from({ length: inFlight }, async (_, slot) => {
      while (count-- > 0) await publish(slot);
    }));
  await publishMany(events / 5);
  return await measurePerSecond(events, () => publishMany(events));
}

export async function connectWebSocket({ port, token }: Omit<Hub, "mqttPort">): Promise<Client> {
  const socket = new WebSocket(
    `ws://127.0.0.1:${port}/`,
    token === undefined ? [] : [PLAIN_PROTOCOL, TOKEN_PROTOCOL_PREFIX + token],
  );
  await new Promise((resolve, reject) => Object.assign(socket, { onopen: resolve, onerror: reject }));
  const pendingAcks = new Map<number, () => void>();
  socket.onmessage = ({ data }) => {
    const { type, payload } = JSON.parse(data);
    if (type !== "__published") throw new Error(`cannot publish: the hub sent ${data}`);
    pendingAcks.get(payload.ref)?.();
    pendingAcks.delete(payload.ref);
  };
  let ref = 0;
  return {
    publish: () =>
      new Promise<void>((resolve) => {
        pendingAcks.set(++ref, resolve);
        socket.send(JSON.stringify({ type: "color", id: "", payload: PAYLOAD, ref }));
      }),
    [Symbol.dispose]: () => socket.close(),
  };
}

/** Unlike the other clients, it numbers its events, so that the bus recognizes a retry. */
export function connectSpoke({ port, token }: Omit<Hub, "mqttPort">): Promise<Client> {
  const spoke = new Spoke(`ws://127.0.0.1:${port}/`, { token });
  return Promise.resolve({
    publish: () => spoke.publish("color", PAYLOAD),
    [Symbol.dispose]: () => void spoke.close(),
  });
}

export function connectHttp({ port, token }: Omit<Hub, "mqttPort">): Promise<Client> {
  const client = Deno.createHttpClient({ poolMaxIdlePerHost: IN_FLIGHT });
  const headers = token === undefined ? undefined : { authorization: `Bearer ${token}` };
  // A text would get a content type, which is a header of the event.
  const body = new TextEncoder().encode(PAYLOAD);
  return Promise.resolve({
    async publish() {
      const response = await fetch(`http://127.0.0.1:${port}/pub/color`, { method: "POST", body, headers, client });
      const answer = await response.text();
      if (!response.ok) throw new Error(`cannot publish: the hub answered ${answer}`);
    },
    [Symbol.dispose]: () => client.close(),
  });
}

async function connectMqtt({ mqttPort, token }: Hub): Promise<Client> {
  const login = token === undefined ? {} : { username: "bench", password: token };
  const client = await connectAsync(`mqtt://127.0.0.1:${mqttPort}`, { reconnectPeriod: 0, ...login });
  return {
    publish: () => client.publishAsync("color", PAYLOAD, { qos: 1 }),
    [Symbol.dispose]: () => void client.end(true),
  };
}
