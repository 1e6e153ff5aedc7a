/**
 * Runs a real server on a free port: `redis-server`, or the one that $REDIS_SERVER names. Tests can kill it, and
 * restart it with its data.
 */
import { until } from "../../support/deadline.ts";
import { ServerProcess } from "../../support/server_process.ts";
import { freePort, type TemporaryDirectory, temporaryDirectory } from "../../support/temporary.ts";

const SERVER = Deno.env.get("REDIS_SERVER") ?? "redis-server";

/** The client that comes with the server, such as `redis-cli` and `valkey-cli`. */
export const CLIENT = SERVER.replace(/server$/, "cli");

/** A server. */
export class TestRedis extends ServerProcess {
  /** Its port at 127.0.0.1. */
  readonly port: number;
  readonly #arguments: readonly string[];

  private constructor(directory: TemporaryDirectory, args: readonly string[], port: number) {
    super(directory, spawn(args));
    this.#arguments = args;
    this.port = port;
  }

  /**
   * Starts a server.
   *
   * @param options further options, as in `redis-server --NAME VALUE`
   */
  static async start(options: readonly string[] = []): Promise<TestRedis> {
    const directory = temporaryDirectory();
    const port = freePort();
    const network = ["--port", `${port}`, "--bind", "127.0.0.1"];
    const storage = ["--dir", directory.path, "--save", "", "--appendonly", "yes", "--appendfsync", "no"];
    // By default, a server waits five seconds before it sends its data to a new replica.
    const server = new TestRedis(
      directory,
      [...network, ...storage, "--repl-diskless-sync-delay", "0", ...options],
      port,
    );
    await server.#ready();
    return server;
  }

  /**
   * Starts a Sentinel.
   *
   * @param settings the lines of its configuration
   */
  static async startSentinel(settings: readonly string[]): Promise<TestRedis> {
    const directory = temporaryDirectory();
    const [file, port] = [`${directory.path}/sentinel.conf`, freePort()];
    Deno.writeTextFileSync(file, [`port ${port}`, "bind 127.0.0.1", ...settings, ""].join("\n"));
    const sentinel = new TestRedis(directory, [file, "--sentinel"], port);
    await sentinel.#ready();
    return sentinel;
  }

  /** Waits until a replica has all events that this server has acknowledged. */
  async replicatedTo(replica: TestRedis): Promise<void> {
    const offsetOf = async (server: TestRedis) => {
      return Number(/master_repl_offset:(\d+)/.exec(await server.run("INFO", "replication"))?.[1]);
    };
    const written = await offsetOf(this);
    await until("the replica", async () => await offsetOf(replica) >= written);
  }

  /** Waits until this replica follows its primary server. */
  async linked(): Promise<void> {
    await until("the replica", async () => /master_link_status:up/.test(await this.run("INFO", "replication")));
  }

  /** Returns the address of a bus on this server. */
  url(key = "ollie", login = ""): string {
    return `redis://${login}127.0.0.1:${this.port}/${key}`;
  }

  /** Runs a command, as another program would. Returns what `redis-cli` prints. */
  async run(...command: readonly string[]): Promise<string> {
    const { stdout } = await new Deno.Command(CLIENT, { args: ["-p", `${this.port}`, ...command] }).output();
    return new TextDecoder().decode(stdout).trimEnd();
  }

  override async restart(): Promise<void> {
    this.child = spawn(this.#arguments);
    await this.#ready();
  }

  /** Waits until it has loaded its data. */
  async #ready(): Promise<void> {
    await until("redis-server", async () => /PONG|NOAUTH/.test(await this.run("ping")));
  }
}

function spawn(args: readonly string[]): Deno.ChildProcess {
  return new Deno.Command(SERVER, { args: [...args], stdin: "null", stdout: "null", stderr: "null" }).spawn();
}
