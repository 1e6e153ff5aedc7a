/**
 * The directory and the servers of the demo. If the demo is killed, a separate process, the watchdog, removes them.
 *
 * @module
 */
import { printError } from "../../lib/cli/output/failure.ts";

/**
 * The watchdog's script. It reads the process ids of the servers, and an empty line when all of them have exited. Its
 * input ends when the demo does. It ignores the signals that a terminal sends to all of its programs.
 */
const WATCHDOG_SCRIPT = `
trap '' HUP INT TERM
while read -r server; do servers="\${server:+$servers $server}"; done
kill -KILL $servers
rm -rf "$1"`;

/** Windows has no shell for the watchdog, no bus in a directory, and no Unix sockets. */
export const IS_WINDOWS = Deno.build.os === "windows";

/** A directory and the servers in it. Disposing stops the servers and removes the directory. */
export class DemoServers implements AsyncDisposable {
  /** The path of the directory. */
  readonly directory: string;
  /** The path of an `ollie` in the directory that users can type. */
  readonly ollie: string;
  readonly #command: readonly string[];
  readonly #watchdog?: Deno.ChildProcess;
  readonly #pids?: WritableStreamDefaultWriter<Uint8Array>;
  readonly #servers: Deno.ChildProcess[] = [];
  readonly #exited = Promise.withResolvers<Deno.Signal>();
  #isDisposed = false;

  /** @param command the command line of ollie: a program, and the arguments before ollie's own */
  constructor(command: readonly string[]) {
    this.#command = command;
    this.directory = makeDirectory();
    this.#exited.promise.catch(() => {});
    this.ollie = `${this.directory}/ollie`;
    if (IS_WINDOWS) return;
    this.#watchdog = new Deno.Command("sh", {
      args: ["-c", WATCHDOG_SCRIPT, "keeper", this.directory],
      stdin: "piped",
      stdout: "null",
      stderr: "null",
    }).spawn();
    this.#pids = this.#watchdog.stdin.getWriter();
    Deno.writeTextFileSync(this.ollie, `#!/bin/sh\nexec ${command.map(quoteShellWord).join(" ")} "$@"\n`, {
      mode: 0o700,
    });
  }

  /**
   * Resolves with the signal that ended a server. A terminal sends its signals to the servers and to the demo. Rejects
   * when a server exits by itself.
   */
  get exited(): Promise<Deno.Signal> {
    return this.#exited.promise;
  }

  /**
   * Starts a server, and waits until it listens.
   *
   * @param args the subcommand and its arguments
   * @returns the server's address
   * @throws {Error} If the server cannot start; the message is its output.
   */
  async start(...args: readonly string[]): Promise<string> {
    if (this.#isDisposed) throw new Error("the demo is over");
    const [program, ...leadingArgs] = this.#command;
    const server = new Deno.Command(program, {
      args: [...leadingArgs, ...args],
      stdin: "null",
      stdout: "null",
      stderr: "piped",
    }).spawn();
    this.#servers.push(server);
    await this.#pids?.write(new TextEncoder().encode(`${server.pid}\n`));
    const stderr = server.stderr.pipeThrough(new TextDecoderStream());
    const address = await waitForAddress(stderr, `ollie ${args[0]}`);
    server.status.then(({ code, signal }) => {
      if (code === 0) this.#exited.resolve("SIGTERM");
      else if (code === 130) this.#exited.resolve("SIGINT");
      else if (signal === "SIGHUP") this.#exited.resolve("SIGHUP");
      else this.#exited.reject(new Error(`ollie ${args[0]} exited by itself (${signal ?? `exit status ${code}`})`));
    });
    return address;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isDisposed = true;
    for (const server of this.#servers) sendSignal(server, "SIGTERM");
    await Promise.all(this.#servers.map((server) => server.status));
    // The watchdog forgets the process ids, which other programs may use by now. This fails if it was killed.
    await this.#pids?.write(new TextEncoder().encode("\n")).catch(() => {});
    // Synchronously, since a publisher in this process would create the directory again.
    Deno.removeSync(this.directory, { recursive: true });
    // The watchdog is last: another signal may kill the demo at any moment before.
    if (this.#watchdog !== undefined) sendSignal(this.#watchdog, "SIGKILL");
  }
}

function sendSignal(process: Deno.ChildProcess, signal: Deno.Signal): void {
  try {
    process.kill(signal);
  } catch {
    // The process has exited by itself.
  }
}

/** Creates a directory with a short path, or with another one if that exists. */
function makeDirectory(): string {
  try {
    const directory = "/tmp/ollie-demo";
    Deno.mkdirSync(directory, { mode: 0o700 });
    return directory;
  } catch {
    return Deno.makeTempDirSync({ prefix: "ollie-demo-" });
  }
}

/** Waits until a server prints its address, then forwards the rest of its output. */
async function waitForAddress(stderr: ReadableStream<string>, commandName: string): Promise<string> {
  const reader = stderr.getReader();
  let text = "";
  for (;;) {
    const { value, done } = await reader.read();
    if (done) throw new Error(text.trim() || `${commandName} exited before it listened`);
    text += value;
    const [, address] = /: listening on (.+?)(?: \(transport .*)?\n/.exec(text) ?? [];
    if (address === undefined) continue;
    forwardStderr(reader);
    return address;
  }
}

async function forwardStderr(reader: ReadableStreamDefaultReader<string>): Promise<void> {
  for (let read; !(read = await reader.read()).done;) printError(read.value.trimEnd());
}

/** Returns a word as a shell reads it, in quotes if necessary. */
export function quoteShellWord(word: string): string {
  return /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`;
}
