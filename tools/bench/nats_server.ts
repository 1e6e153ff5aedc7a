/** Runs `nats-server` for benchmarks, alone or as a cluster of three. */
import { freePort } from "../../tests/support/ports.ts";
import { NATS_SERVER } from "./peers.ts";
import { readCpuMs, readMemoryMb } from "./process.ts";
import { type Cores, LOAD_CORE, pinToCore } from "./server.ts";

const CLUSTER_SIZE = 3;

/** Time between two attempts to use a server that was just started, in milliseconds. */
const STARTUP_POLL_INTERVAL_MS = 100;

/** A running server with JetStream. */
export class NatsServer implements AsyncDisposable {
  /** The server's address, as `HOST:PORT`. */
  readonly address: string;
  /** The URL at which the server reports its connections. */
  readonly #monitorUrl: string;
  readonly #child: Deno.ChildProcess;

  private constructor(address: string, monitor: string, child: Deno.ChildProcess) {
    this.address = address;
    this.#monitorUrl = monitor;
    this.#child = child;
  }

  /**
   * Starts a server.
   *
   * @param directory the directory for the server's streams
   * @param extraArgs further arguments
   */
  static async start(directory: string, extraArgs: readonly string[] = [], cores?: Cores): Promise<NatsServer> {
    Deno.mkdirSync(directory, { recursive: true });
    const args = ["-a", "127.0.0.1", "-p", "-1", "-m", "-1", "--ports_file_dir", directory];
    args.push("-js", "-sd", `${directory}/streams`);
    const [program, ...rest] = pinToCore(LOAD_CORE, [NATS_SERVER, ...args, ...extraArgs], cores);
    const child = new Deno.Command(program, { args: rest, stdout: "null", stderr: "null" }).spawn();
    for (;;) {
      await new Promise((resolve) => setTimeout(resolve, STARTUP_POLL_INTERVAL_MS));
      try {
        const { nats, monitoring } = JSON.parse(
          Deno.readTextFileSync(`${directory}/${NATS_SERVER}_${child.pid}.ports`),
        );
        return new NatsServer(new URL(nats[0]).host, monitoring[0], child);
      } catch {
        // The server has not written them yet.
      }
    }
  }

  /**
   * Starts a cluster of three servers. It may need some seconds to elect a leader before a stream can be created.
   *
   * @param directory the directory for the servers' streams
   */
  static async startCluster(directory: string): Promise<NatsServer[]> {
    // Each server needs the ports of the others before they run.
    const ports = await Array.fromAsync({ length: CLUSTER_SIZE }, freePort);
    const routes = ports.map((port) => `nats://127.0.0.1:${port}`);
    return await Promise.all(ports.map((_, i) =>
      NatsServer.start(`${directory}/${i}`, [
        ...["--name", `server${i}`, "--cluster_name", "bench", "--cluster", routes[i]],
        ...["--routes", routes.join(",")],
      ])
    ));
  }

  /** The server's process id. */
  get pid(): number {
    return this.#child.pid;
  }

  /** The server's CPU time so far, in milliseconds. */
  get cpu(): number {
    return readCpuMs(this.#child.pid);
  }

  /** The server's current memory in MB. */
  get memory(): number {
    return readMemoryMb(this.#child.pid);
  }

  /** Returns the bytes of the events that it has sent to Ollie's connections. */
  async fetchBytesSentToOllie(): Promise<number> {
    const response = await fetch(`${this.#monitorUrl}/connz?limit=10000`);
    const { connections }: { connections: { name?: string; out_bytes: number }[] } = await response.json();
    return connections.filter(({ name }) => name === "ollie").reduce((sum, { out_bytes }) => sum + out_bytes, 0);
  }

  /** Kills the server. */
  async kill(): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.#child.status;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    try {
      await this.kill();
    } catch {
      // It was killed before.
    }
  }
}
