/**
 * The rate at which a hub on a disk acknowledges events, by protocol, with and without a token. A token adds a header
 * to each event.
 */
import { connectAsync } from "mqtt";
import { TOKEN_PROTOCOL_PREFIX } from "../../lib/protocols/credentials.ts";
import { HUB_SUBPROTOCOL } from "../../lib/protocols/hub/agreement.ts";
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
  const { tokens, token } = await createToken(scratch);
  const rows: Row[] = [];
  for (const [protocol, connect] of Object.entries(CLIENTS)) {
    for (const hasToken of [false, true]) {
      const options = hasToken ? ["--tokens", tokens] : [];
      const rate = () =>
        measure(Deno.makeTempDirSync({ dir: scratch }), connect, options, hasToken ? token : undefined);
      // The rate at which the file system creates files varies too much for a comparison with `--no-sync`.
      const [value] = await runInterleaved(ROUNDS, rate);
      rows.push({ label: `${protocol}${hasToken ? ", with a token" : ""}`, unit: "/s", value });
    }
  }
  const cases = [["`Spoke`", 1], ["`Spoke`, with a token", 1, token], ["200 `Spoke`s", 200]] as const;
  for (const [label, clients, secret] of cases) {
    const options = secret === undefined ? [] : ["--tokens", tokens];
    const rate = (connect: typeof connectSpoke) => () =>
      measure(Deno.makeTempDirSync({ dir: scratch }), connect, options, secret, clients);
    const [value, bare] = await runInterleaved(ROUNDS, rate(connectSpoke), rate(connectWebSocket));
    rows.push({ label, unit: "/s", value, baseline: ["WebSocket", bare] });
  }
  return rows;
}

/** Creates a file of tokens in a directory. Its one token may do everything. */
export async function createToken(directory: string): Promise<{ tokens: string; token: string }> {
  const tokens = `${directory}/tokens`;
  return {
    tokens,
    token: (await execute([...OLLIE, "token", "add", tokens, "bench", "--all"], { stderr: "null" })).trim(),
  };
}

async function measure(
  bus: string,
  connect: (hub: Hub) => Promise<Client>,
  options: readonly string[],
  token: string | undefined,
  clientCount = 1,
): Promise<number> {
  // The writes of the last round would slow the syncs of this one.
  await execute(["sync", "-f", bus]);
  const mqttPort = await freePort();
  const command = [...OLLIE, "hub", "--listen", "127.0.0.1:0", "--mqtt", `${mqttPort}`, ...options, bus];
  await using server = await Server.start(command, "stderr", {}, "any core");
  using connections = new DisposableStack();
  const clients: Client[] = [];
  while (clients.length < clientCount) {
    clients.push(connections.use(await connect({ port: server.port, mqttPort, token })));
  }
  return await measureRate((slot) => clients[slot % clientCount].publish(), Math.max(IN_FLIGHT, clientCount), EVENTS);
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
    token === undefined ? [] : [HUB_SUBPROTOCOL, TOKEN_PROTOCOL_PREFIX + token],
  );
  await new Promise((resolve, reject) => Object.assign(socket, { onopen: resolve, onerror: reject }));
  const pendingAcks = new Map<number, () => void>();
  socket.onmessage = ({ data }) => {
    const { type, payload } = JSON.parse(data);
    if (type !== "__published") throw new Error(`cannot publish: the hub sent ${data}`);
    for (const [ref] of payload.receipts) {
      pendingAcks.get(ref)?.();
      pendingAcks.delete(ref);
    }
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

/** Opens a connection for each request in flight. `fetch` would take as much CPU time as the hub. */
export function connectHttp({ port, token }: Omit<Hub, "mqttPort">): Promise<Client> {
  const authorization = token === undefined ? "" : `authorization: Bearer ${token}\r\n`;
  const request = new TextEncoder().encode(
    `POST /pub/color HTTP/1.1\r\nhost: localhost\r\n${authorization}` +
      `content-length: ${PAYLOAD.length}\r\n\r\n${PAYLOAD}`,
  );
  const decoder = new TextDecoder();
  const idle: { socket: Deno.Conn; buffer: Uint8Array }[] = [];
  return Promise.resolve({
    async publish() {
      const { socket, buffer } = idle.pop() ?? { socket: await Deno.connect({ port }), buffer: new Uint8Array(1024) };
      await socket.write(request);
      for (let response = ""; !response.endsWith("}\n");) {
        const count = await socket.read(buffer) ?? 0;
        response += decoder.decode(buffer.subarray(0, count));
        if (count === 0 || !response.startsWith("HTTP/1.1 200")) {
          throw new Error(`cannot publish: the hub answered ${response}`);
        }
      }
      idle.push({ socket, buffer });
    },
    [Symbol.dispose]: () => idle.forEach(({ socket }) => socket.close()),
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
