/** Runs a real `nats-server` on a free port. It can be killed and restarted with its data. */
import { jetstreamManager, type NatsConnection } from "../../../../lib/backends/nats/library.ts";
import "../../../../lib/backends/nats/mod.ts";
import { connect, TcpTransport } from "../../../../lib/backends/nats/transport.ts";
import { until } from "../../../support/deadline.ts";
import { freePort } from "../../../support/ports.ts";
import { ServerProcess } from "../../../support/server_process.ts";

/** Options of a server. */
export interface NatsServerOptions {
  /** Whether to enable JetStream. `@default {false}` */
  readonly jetStream?: boolean;
  /** Lines for its configuration. */
  readonly config?: string;
}

/** A client's connection, as a server reports it. */
export interface ClientConnection {
  /** The name that the client has given itself. */
  readonly name?: string;
  /** The language that its transport reports. */
  readonly lang: string;
  /** Bytes of the events that it was sent. */
  readonly out_bytes: number;
  /** Number of its subscriptions. */
  readonly subscriptions: number;
}

/** The part of a stream's or a consumer's description that names its leader. */
interface Led {
  readonly cluster?: { readonly leader?: string };
}

/** A server. */
export class NatsServer extends ServerProcess {
  /** The program to run. `.ci/install` builds this one, the current release. */
  static program = "nats-server-current";
  /** Its port at 127.0.0.1. */
  readonly port: number;
  /** The URL of its monitoring endpoints. */
  readonly monitorUrl: string;
  readonly #arguments: readonly string[];
  /** Whether it sends nothing before the handshake of TLS. */
  readonly #isSilent: boolean;

  private constructor(port: number, monitorPort: number, { jetStream = false, config = "" }: NatsServerOptions) {
    super();
    const { path } = this.directory;
    Deno.writeTextFileSync(`${path}/config`, config);
    this.port = port;
    this.#isSilent = config.includes("handshake_first");
    this.monitorUrl = `http://127.0.0.1:${monitorPort}`;
    this.#arguments = [
      ...["-c", `${path}/config`, "-a", "127.0.0.1", "-p", `${port}`, "-m", `${monitorPort}`, "-l", this.logFile],
      ...jetStream ? ["-js", "-sd", `${path}/streams`] : [],
    ];
  }

  /** Whether the program has message schedules, which delayed events need. */
  static get hasSchedules(): boolean {
    return NatsServer.program === "nats-server-current";
  }

  /** Starts a server. */
  static async start(options: NatsServerOptions = {}): Promise<NatsServer> {
    const server = new NatsServer(await freePort(), await freePort(), options);
    await server.restart();
    return server;
  }

  /** Returns the address of a bus on this server. */
  url(prefix = "ollie"): string {
    return `nats://127.0.0.1:${this.port}/${prefix}`;
  }

  /** Returns the directory with the files of a stream. */
  locateStream(name: string): string {
    return `${this.directory.path}/streams/jetstream/$G/streams/${name}`;
  }

  /** Connects a client that is not Ollie's. */
  connect(): Promise<NatsConnection> {
    return connect({ servers: `127.0.0.1:${this.port}` }, () => new TcpTransport());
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

  /** Starts three servers with JetStream that are a cluster, and waits until each knows the leader. */
  static async startJetStreamCluster(config = ""): Promise<readonly NatsServer[] & AsyncDisposable> {
    const ports = await Array.fromAsync({ length: 3 }, () => freePort());
    const routes = JSON.stringify(ports.map((port) => `nats://127.0.0.1:${port}`));
    const nodes = await Promise.all(ports.map((port, index) => {
      const cluster = `cluster { name: test, listen: '127.0.0.1:${port}', routes: ${routes} }`;
      return NatsServer.start({ jetStream: true, config: `server_name: node${index}\n${cluster}\n${config}` });
    }));
    await using starting = new AsyncDisposableStack();
    for (const node of nodes) starting.use(node);
    for (const node of nodes) await until("a leader of JetStream", async () => Boolean(await node.#fetchLeaderName()));
    const running = starting.move();
    return Object.assign(nodes, { [Symbol.asyncDispose]: () => running.disposeAsync() });
  }

  /** Returns the leader of a cluster of {@linkcode startJetStreamCluster}, which creates streams and consumers. */
  static async findLeader(nodes: readonly NatsServer[]): Promise<NatsServer> {
    return nodes[Number((await nodes[0].#fetchLeaderName())?.slice("node".length))];
  }

  async #fetchLeaderName(): Promise<string | undefined> {
    const response = await fetch(`${this.monitorUrl}/jsz`);
    return (await response.json()).meta_cluster?.leader;
  }

  /**
   * Waits until each node of a cluster has an entry in the Raft log of each replicated stream and consumer. The vote of
   * a node that restarts with an empty log counts only if all nodes vote, so two of three could elect no leader.
   */
  static async awaitReplicas(nodes: readonly NatsServer[]): Promise<void> {
    await until("the replicas", async () => {
      const groupsByNode = await Promise.all(nodes.map((node) => node.#fetchRaftGroups()));
      const names = groupsByNode.flatMap((groups) => Object.keys(groups));
      return groupsByNode.every((groups) => names.every((name) => groups[name]?.committed));
    });
  }

  /** Makes this node the leader of a stream, and of the given side streams and work groups. */
  async takeLeadership(stream: string, sides: readonly string[] = [], groups: readonly string[] = []): Promise<void> {
    const nats = await this.connect();
    const preferred = nats.info?.server_name;
    const ask = (subject: string, body = "") =>
      nats.request(`$JS.API.${subject}`, body).then((response) => response.json<Led>(), () => undefined);
    const streams = [stream, ...sides.map((side) => `${stream}-${side}`)];
    const targets = [
      ...streams.map((name) => ["STREAM", name]),
      ...groups.map((group) => ["CONSUMER", `${stream}.work-${group}`]),
    ];
    await Promise.all(targets.map(([kind, name]) =>
      until(`the leadership of ${name}`, async () => {
        const leader = (await ask(`${kind}.INFO.${name}`))?.cluster?.leader;
        if (leader === undefined || leader === preferred) return leader === preferred;
        await ask(`${kind}.LEADER.STEPDOWN.${name}`, JSON.stringify({ placement: { preferred } }));
        return false;
      })
    )).finally(() => nats.close());
  }

  async #fetchRaftGroups(): Promise<Partial<Record<string, { readonly committed: number }>>> {
    const response = await fetch(`${this.monitorUrl}/raftz?acc=$G`);
    return (await response.json()).$G ?? {};
  }

  /** Returns the connections of all clients, the oldest first. */
  async connections(): Promise<ClientConnection[]> {
    const response = await fetch(`${this.monitorUrl}/connz`);
    return (await response.json()).connections;
  }

  /** Returns those of Ollie's clients. */
  async clients(): Promise<ClientConnection[]> {
    return (await this.connections()).filter(({ name }) => name === "ollie");
  }

  /** Restarts the server with other lines in its configuration. */
  async reconfigure(config: string): Promise<void> {
    await this.kill("SIGTERM");
    Deno.writeTextFileSync(`${this.directory.path}/config`, config);
    await this.restart();
  }

  override async restart(): Promise<void> {
    const isReady = async () => this.#isSilent ? this.log.includes("Server is ready") : await answers(this.port);
    await this.launch(NatsServer.program, this.#arguments, isReady);
  }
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
