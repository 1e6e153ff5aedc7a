/** Runs Debian's PostgreSQL for one test, on a Unix socket in a temporary directory. */
import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { dirname } from "node:path";
import { Running } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** Debian keeps the server's programs off the `PATH`. */
const PROGRAMS = dirname(
  globSync("/usr/lib/postgresql/*/bin/initdb").at(0) ??
    assert.fail("cannot start PostgreSQL: it is not installed; install Debian's package postgresql"),
);

/** PostgreSQL refuses to run as root. */
const NOBODY = 65534;
const UNPRIVILEGED = Deno.uid() === 0 ? ["setpriv", `--reuid=${NOBODY}`, `--regid=${NOBODY}`, "--clear-groups"] : [];

/** A server with an empty database. */
export class TestPostgres implements AsyncDisposable {
  readonly #directory = temporaryDirectory();
  #server: Running | undefined;
  /** The variables that lead a client to this server, as arguments of `env`. */
  readonly variables = [`PGHOST=${this.#directory.path}`, "PGPORT=5432", "PGUSER=shop", "PGDATABASE=postgres"];

  /** Creates the database, and starts the server. */
  static async create(): Promise<TestPostgres> {
    await using onFailure = new AsyncDisposableStack();
    const postgres = onFailure.use(new TestPostgres());
    if (Deno.uid() === 0) Deno.chownSync(postgres.#directory.path, NOBODY, NOBODY);
    await postgres.#run("initdb", "--username=shop", "--auth=trust", "--encoding=UTF8", "--no-sync", "data");
    await postgres.start();
    onFailure.move();
    return postgres;
  }

  /** Starts the server, and waits until it accepts clients. */
  async start(): Promise<void> {
    this.#server = this.#spawn("postgres", "-D", "data", "-k", this.#directory.path, "--listen_addresses=");
    let log = "";
    while (!log.includes("ready to accept connections")) {
      log += `${await this.#server.stderr.next() ?? assert.fail(`PostgreSQL has exited: ${log}`)}\n`;
    }
  }

  /** Stops all processes of the server without a checkpoint, so that the next start must recover. */
  async crash(): Promise<void> {
    await using server = this.#server;
    this.#server = undefined;
    server?.signal("SIGQUIT");
    await server?.status;
  }

  /** Runs SQL, and returns a line for each row. */
  query(sql: string): Promise<string[]> {
    return this.#run("psql", "--no-psqlrc", "--quiet", "--no-align", "--tuples-only", "--command", sql);
  }

  #spawn(program: string, ...args: string[]): Running {
    const environment = ["env", "-i", "-C", this.#directory.path, ...this.variables];
    return new Running([...UNPRIVILEGED, ...environment, `${PROGRAMS}/${program}`, ...args]);
  }

  async #run(program: string, ...args: string[]): Promise<string[]> {
    await using running = this.#spawn(program, ...args);
    const [lines, errors, { success }] = await Promise.all([
      running.stdout.rest(),
      running.stderr.rest(),
      running.status,
    ]);
    assert(success, errors.join("\n"));
    return lines;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    using _directory = this.#directory;
    await this.crash();
  }
}
