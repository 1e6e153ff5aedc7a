/** `deno task demo` as a process, with the commands that it suggests. */
import { fileURLToPath } from "node:url";
import { until } from "../support/deadline.ts";
import { Running } from "../support/ollie.ts";
import { exists } from "../support/temporary.ts";

const ROOT = fileURLToPath(new URL("../../", import.meta.url));
const { tasks } = JSON.parse(Deno.readTextFileSync(`${ROOT}deno.json`));
const [, ...words]: string[] = tasks.demo.command.split(" ");

/** The command of the task. The test starts it directly, so that the process is the demo itself. */
export const DEMO = [Deno.execPath(), ...words.map((word) => word === "tools/demo/main.ts" ? ROOT + word : word)];
/** The command that a user types. */
export const TASK = [Deno.execPath(), "task", "--quiet", "--cwd", ROOT, "demo"];

/** A running demo and its output. */
interface Demo extends AsyncDisposable {
  readonly running: Running;
  readonly directory: string;
  readonly url: string;
  /** The text that the demo prints at its start. */
  readonly output: string;
  /** The commands that the demo suggests. */
  readonly commands: readonly string[];
  /** Returns the processes that the demo has started. */
  pids(): number[];
  /** Waits until no process and no file is left. */
  gone(): Promise<void>;
}

export async function startDemo(command: readonly string[] = DEMO): Promise<Demo> {
  const running = new Running(command);
  const said: string[] = [];
  for (let line; (line = (await running.stdout.next())?.trimEnd()) !== undefined;) {
    said.push(line);
    if (line.startsWith("Ctrl-C")) break;
  }
  const directory = /removes (.+)\.$/.exec(said.at(-1) ?? "")?.[1];
  if (directory === undefined) throw new Error(`the demo has ended: ${(await running.stderr.rest()).join("\n")}`);
  const url = /in a browser, at (\S+)\/$/.exec(said[0])?.[1] ?? "";
  const demo = {
    running,
    directory,
    url,
    output: said.join("\n"),
    commands: said.filter((line) => line.startsWith("  ")).map((line) => line.trim()),
    pids: () => listProcesses(directory),
    gone: () => until(`the end of ${directory}`, () => !exists(directory) && listProcesses(directory).length === 0),
    async [Symbol.asyncDispose]() {
      await running[Symbol.asyncDispose]();
      await demo.gone();
    },
  };
  return demo;
}

/** Returns the processes whose command lines name a directory. */
function listProcesses(directory: string): number[] {
  const pids = [...Deno.readDirSync("/proc")].map(({ name }) => Number(name)).filter((pid) => pid > 0);
  return pids.filter((pid) => {
    try {
      const words = Deno.readTextFileSync(`/proc/${pid}/cmdline`).split("\0");
      return words.some((word) => word === directory || word.includes(`${directory}/`));
    } catch {
      // The process has exited meanwhile.
      return false;
    }
  });
}
