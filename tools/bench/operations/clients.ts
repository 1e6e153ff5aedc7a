/** A hub with all its interfaces, and a client for each. */
import { connectAsync, type MqttClient } from "mqtt";
import type { RawBus } from "../../../lib/backends/mod.ts";
import { NinepClient } from "../../../lib/backends/ninep/client.ts";
import { openRawBus } from "../../../lib/backends/open_raw.ts";
import { OLLIE } from "../../../tests/support/ollie.ts";
import { freePort } from "../../../tests/support/ports.ts";
import { Server } from "../server.ts";
import type { FilledBus } from "./buses.ts";

/** Sends a request, and reads its whole answer. It fails if the server refuses. */
type Requester = (method: string, path: string, init?: RequestInit) => Promise<{ headers: Headers; text: string }>;

/** The clients of one hub. */
export interface Clients extends FilledBus, AsyncDisposable {
  /** The id of the hub's process. */
  readonly pid: number;
  readonly http: Requester;
  readonly ntfy: Requester;
  /** The bus over WebSocket, and over 9P. */
  readonly socket: RawBus;
  readonly ninep: RawBus;
  readonly files: NinepClient;
  readonly mqtt: MqttClient;
  /** Opens a resource at its first use, and keeps it for the later ones. */
  keep<Resource extends AsyncDisposable>(name: string, open: () => Promise<Resource>): Promise<Resource>;
}

/** Serves a bus, and connects to it. */
export async function connectClients(address: string, filled: FilledBus): Promise<Clients> {
  await using stack = new AsyncDisposableStack();
  const [ninepPort, mqttPort, ntfyPort] = await Array.fromAsync({ length: 3 }, freePort);
  const ninepAddress = `tcp:127.0.0.1:${ninepPort}`;
  const listeners = ["-l", "0", "--9p", ninepAddress, "--mqtt", `${mqttPort}`, "--ntfy", `${ntfyPort}`];
  const hub = stack.use(await Server.start([...OLLIE, "hub", ...listeners, address], "stderr", {}, "any core"));
  const kept = new Map<string, Promise<AsyncDisposable>>();
  const clients = {
    ...filled,
    pid: hub.pid,
    http: createRequester(hub.port),
    ntfy: createRequester(ntfyPort),
    socket: stack.use(await openRawBus(`ws://127.0.0.1:${hub.port}`)),
    ninep: stack.use(await openRawBus(ninepAddress)),
    files: stack.use(await NinepClient.connect(ninepAddress)),
    mqtt: stack.adopt(await connectAsync(`mqtt://127.0.0.1:${mqttPort}`), (client) => client.endAsync()),
  };
  const resources = stack.move();
  return {
    ...clients,
    keep: <Resource extends AsyncDisposable>(name: string, open: () => Promise<Resource>) =>
      kept.getOrInsertComputed(name, async () => resources.use(await open())) as Promise<Resource>,
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  };
}

function createRequester(port: number): Requester {
  return async (method, path, init) => {
    const response = await fetch(`http://127.0.0.1:${port}${path}`, { ...init, method });
    const text = await response.text();
    if (!response.ok) throw new Error(`cannot ${method} ${path}: ${text}`);
    return { headers: response.headers, text };
  };
}
