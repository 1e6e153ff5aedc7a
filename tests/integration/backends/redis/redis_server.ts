/**
 * Runs a real server on a free port: `redis-server`, or the one that $REDIS_SERVER names. Tests can kill it, and
 * restart it with its data.
 */
import assert from "node:assert/strict";
import "../../../../lib/backends/redis/mod.ts";
import { until } from "../../../support/deadline.ts";
import { freePort } from "../../../support/ports.ts";
import { ServerProcess } from "../../../support/server_process.ts";

const SERVER = Deno.env.get("REDIS_SERVER") ?? "redis-server";

/** The client that comes with the server, such as `redis-cli` and `valkey-cli`. */
export const CLIENT = SERVER.replace(/server$/, "cli");

/** A server. */
export class TestRedis extends ServerProcess {
  /** Its port at 127.0.0.1. */
  readonly port: number;
  #arguments: readonly string[] = [];

  private constructor(port: number) {
    super();
    this.port = port;
  }

  /**
   * Starts a server.
   *
   * @param options further options, as in `redis-server --NAME VALUE`
   */
  static async start(options: readonly string[] = []): Promise<TestRedis> {
    const server = new TestRedis(await freePort());
    const storage = ["--dir", server.directory.path, "--save", "", "--appendonly", "yes", "--appendfsync", "no"];
    // By default, a server waits five seconds before it sends its data to a new replica.
    server.#arguments = [...storage, "--repl-diskless-sync-delay", "0", ...options];
    await server.restart();
    return server;
  }

  /**
   * Starts a Sentinel.
   *
   * @param settings the lines of its configuration
   */
  static async startSentinel(settings: readonly string[]): Promise<TestRedis> {
    const sentinel = new TestRedis(await freePort());
    const file = `${sentinel.directory.path}/sentinel.conf`;
    Deno.writeTextFileSync(file, [...settings, ""].join("\n"));
    sentinel.#arguments = [file, "--sentinel"];
    await sentinel.restart();
    return sentinel;
  }

  /** Waits until a replica has all events that this server has acknowledged. */
  async replicatedTo(replica: TestRedis): Promise<void> {
    const readOffset = async (server: TestRedis) => {
      return Number(/master_repl_offset:(\d+)/.exec(await server.run("INFO", "replication"))?.[1]);
    };
    const written = await readOffset(this);
    await until("the replica", async () => await readOffset(replica) >= written);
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

  /**
   * Removes a transaction that a kill has cut off from the end of the log. Redis 7.0 would cut only its last command, and
   * at a later restart run the others with the next transaction.
   */
  async repairLog(): Promise<void> {
    const manifest = `${this.directory.path}/appendonlydir/appendonly.aof.manifest`;
    const args = ["-c", 'echo y | "$0" --fix "$1"', SERVER.replace(/server$/, "check-aof"), manifest];
    const { success, stdout, stderr } = await new Deno.Command("sh", { args }).output();
    assert(success, await new Blob([stdout, stderr]).text());
  }

  override async restart(): Promise<void> {
    const args = [...this.#arguments, "--port", `${this.port}`, "--bind", "127.0.0.1", "--logfile", this.logFile];
    // It replies with another error while it loads its data.
    await this.launch(SERVER, args, async () => /PONG|NOAUTH/.test(await this.run("ping")));
  }
}
