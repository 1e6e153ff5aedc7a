/** A server of another project, such as `nats-server`. Tests can kill, restart and stop it. */
import { until } from "./deadline.ts";
import { temporaryDirectory } from "./temporary.ts";

/** The process of a server, and a directory with its data. Disposing kills it and removes the directory. */
export abstract class ServerProcess implements AsyncDisposable {
  protected readonly directory = temporaryDirectory();
  /** The file into which the server must write its log. */
  protected readonly logFile = `${this.directory.path}/log`;
  #child: Deno.ChildProcess | undefined;

  /** The server's log since it was last started. */
  get log(): string {
    return Deno.readTextFileSync(this.logFile);
  }

  /** Starts the server again with its data, and waits until it answers. */
  abstract restart(): Promise<void>;

  /**
   * Starts the process, and waits until it answers.
   *
   * @throws {Error} With the log of the server, if it exits before that.
   */
  protected async launch(program: string, args: readonly string[], answers: () => Promise<boolean>): Promise<void> {
    Deno.writeTextFileSync(this.logFile, "");
    this.#child = new Deno.Command(program, { args: [...args], stdin: "null", stdout: "null" }).spawn();
    let status: Deno.CommandStatus | undefined;
    this.#child.status.then((ended) => status = ended);
    await until(program, () => {
      if (status === undefined) return answers();
      throw new Error(`${program} exited with ${status.code} at its start:\n${this.log}`);
    });
  }

  /** Kills the server, and starts it again without its data. */
  async restartEmpty(): Promise<void> {
    await this.kill();
    for (const { name, isDirectory } of Deno.readDirSync(this.directory.path)) {
      if (isDirectory) Deno.removeSync(`${this.directory.path}/${name}`, { recursive: true });
    }
    await this.restart();
  }

  /** Kills the server. */
  async kill(signal: Deno.Signal = "SIGKILL"): Promise<void> {
    this.#child?.kill(signal);
    await this.#child?.status;
  }

  /** Stops the server's process until {@linkcode goOn} is called. */
  async stop(): Promise<void> {
    this.#child?.kill("SIGSTOP");
    const status = `/proc/${this.#child?.pid}/stat`;
    await until("the stop", () => /\) T /.test(Deno.readTextFileSync(status)));
  }

  /** Continues the server's process. */
  goOn(): void {
    this.#child?.kill("SIGCONT");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    try {
      await this.kill();
    } catch {
      // It was killed before.
    }
    this.directory[Symbol.dispose]();
  }
}
