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
    const server = new TestRedis(directory, [...network, ...storage, ...options], port);
    await server.#ready();
    return server;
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
