/** Runs a real `nats-server` on a free port. It can be killed and restarted with its data. */
import { jetstreamManager, type NatsConnection } from "../../../lib/backends/nats/library.ts";
import { connect, DenoTransport } from "../../../lib/backends/nats/transport.ts";
import { until, within } from "../../support/deadline.ts";
import { ServerProcess } from "../../support/server_process.ts";
import { freePort, type TemporaryDirectory, temporaryDirectory } from "../../support/temporary.ts";

/** The line of a configuration with which a server reports its connections. */
export const MONITORED = "http: 127.0.0.1:-1\n";

/** Options of a server. */
export interface NatsServerOptions {
  /** Whether to enable JetStream. `@default {false}` */
  readonly jetStream?: boolean;
  /** Lines for its configuration. */
  readonly config?: string;
}

/** A client's connection, as a server reports it. */
export interface ClientConnection {
  /** Bytes of the events that it was sent. */
  readonly out_bytes: number;
  /** Number of its subscriptions. */
  readonly subscriptions: number;
}

/** The addresses that a server writes into a file. */
interface Ports {
  readonly nats: readonly string[];
  readonly monitoring?: readonly string[];
  readonly cluster?: readonly string[];
}

/** A server. */
export class NatsServer extends ServerProcess {
  /** The program to run. `.ci/install` builds this one, the current release. */
  static program = "nats-server-current";
  /** Its port at 127.0.0.1. */
  readonly port: number;
  readonly #arguments: readonly string[];

  private constructor(
    directory: TemporaryDirectory,
    args: readonly string[],
    port: number,
    child: Deno.ChildProcess,
  ) {
    super(directory, child);
    this.#arguments = args;
    this.port = port;
  }

  /** Starts a server. */
  static async start({ jetStream = false, config = "" }: NatsServerOptions = {}): Promise<NatsServer> {
    const directory = temporaryDirectory();
    Deno.writeTextFileSync(`${directory.path}/config`, config);
    const args = ["-c", `${directory.path}/config`, "-a", "127.0.0.1"];
    if (jetStream) args.push("-js", "-sd", `${directory.path}/streams`);
    const child = spawn([...args, "-p", `${freePort()}`, "--ports_file_dir", directory.path]);
    const port = await within(portOf(directory.path, child.pid), "the port of nats-server");
    return new NatsServer(directory, args, port, child);
  }

  /** Returns the address of a bus on this server. */
  url(prefix = "ollie"): string {
    return `nats://127.0.0.1:${this.port}/${prefix}`;
  }

  /** Connects a client that is not Ollie's. */
  connect(): Promise<NatsConnection> {
    return connect({ servers: `127.0.0.1:${this.port}` }, () => new DenoTransport());
  }

  /** Runs a function that changes its streams. */
  async administer(
    work: (manager: Awaited<ReturnType<typeof jetstreamManager>>) => Promise<unknown>,
  ): Promise<void> {
    const nats = await this.connect();
    try {
      await work(await jetstreamManager(nats));
    } finally {
      await nats.close();
    }
  }

  /** Starts two servers that are a cluster. */
  static async startCluster(): Promise<NatsServer[]> {
    const listen = "name: test, listen: '127.0.0.1:-1'";
    const first = await NatsServer.start({ config: `cluster { ${listen} }` });
    const [route] = portsOf(first.directory.path, first.child.pid).cluster ?? [];
    const second = await NatsServer.start({ config: `cluster { ${listen}, routes: ['${route}'] }` });
    return [first, second];
  }

  /** Returns the connections of Ollie's clients, the oldest first. The configuration needs {@linkcode MONITORED}. */
  async clients(): Promise<ClientConnection[]> {
    const [address] = portsOf(this.directory.path, this.child.pid).monitoring ?? [];
    const response = await fetch(`${address}/connz`);
    const { connections } = await response.json();
    return connections.filter(({ name }: { name: string }) => name === "ollie");
  }

  override async restart(): Promise<void> {
    this.child = spawn([...this.#arguments, "-p", `${this.port}`]);
    await until("nats-server", () => answers(this.port));
  }
}

function spawn(args: readonly string[]): Deno.ChildProcess {
  return new Deno.Command(NatsServer.program, { args: [...args], stdin: "null", stdout: "null", stderr: "null" })
    .spawn();
}

/** Reads the port from a file that the server names after its process. */
async function portOf(directory: string, pid: number): Promise<number> {
  let port: number | undefined;
  await until("the ports of nats-server", () => {
    try {
      port = Number(new URL(portsOf(directory, pid).nats[0]).port);
    } catch {
      // The file is missing or incomplete.
    }
    return port !== undefined && answers(port);
  });
  return port ?? 0;
}

function portsOf(directory: string, pid: number): Ports {
  return JSON.parse(Deno.readTextFileSync(`${directory}/${NatsServer.program}_${pid}.ports`));
}

async function answers(port: number): Promise<boolean> {
  try {
    using connection = await Deno.connect({ hostname: "127.0.0.1", port });
    const buffer = new Uint8Array(8);
    return await connection.read(buffer) !== null;
  } catch {
    return false;
  }
}
