/** A server of another project, such as `nats-server`. Tests can kill, restart and stop it. */
import { until } from "./deadline.ts";
import type { TemporaryDirectory } from "./temporary.ts";

/** The process of a server, and a directory with its data. Disposing kills it and removes the directory. */
export abstract class ServerProcess implements AsyncDisposable {
  protected readonly directory: TemporaryDirectory;
  protected child: Deno.ChildProcess;

  protected constructor(directory: TemporaryDirectory, child: Deno.ChildProcess) {
    this.directory = directory;
    this.child = child;
  }

  /** Starts it again with its data, and waits until it answers. */
  abstract restart(): Promise<void>;

  /** Kills it, and starts it again without its data. */
  async restartEmpty(): Promise<void> {
    await this.kill();
    for (const { name, isDirectory } of Deno.readDirSync(this.directory.path)) {
      if (isDirectory) Deno.removeSync(`${this.directory.path}/${name}`, { recursive: true });
    }
    await this.restart();
  }

  /** Kills it. */
  async kill(): Promise<void> {
    this.child.kill("SIGKILL");
    await this.child.status;
  }

  /** Stops its process until {@linkcode goOn} is called. */
  async stop(): Promise<void> {
    this.child.kill("SIGSTOP");
    const status = `/proc/${this.child.pid}/stat`;
    await until("the stop", () => /\) T /.test(Deno.readTextFileSync(status)));
  }

  /** Continues its process. */
  goOn(): void {
    this.child.kill("SIGCONT");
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
