/**
 * The load on a hub and its peers: `wsload`, a program in C that runs a thousand subscribers with little processor
 * time. It is compiled from its source, which needs a C compiler.
 */
import { execute } from "./measure.ts";
import { has, LOAD_CORE, on } from "./server.ts";

const SOURCE = new URL("./wsload.c", import.meta.url).pathname;

/** The result of a run. */
export interface Load {
  /** Number of deliveries a second: an event counts once for each subscriber. */
  readonly rate: number;
  /** Median time from publishing an event until the last subscriber has received it, in milliseconds. */
  readonly time: number;
}

/**
 * Builds the program.
 *
 * @param directory the directory for the executable
 * @returns its path; `undefined` if there is no C compiler
 */
export async function buildWsload(directory: string): Promise<string | undefined> {
  if (!has("cc")) return undefined;
  const program = `${directory}/wsload`;
  await execute(["cc", "-O2", "-o", program, SOURCE]);
  return program;
}

/**
 * Runs the program.
 *
 * @param program its path
 * @param port the port of the server
 * @param options its options, which its source explains
 */
export async function wsload(program: string, port: number, options: Readonly<Record<string, unknown>>): Promise<Load> {
  const [command, ...args] = on(LOAD_CORE, [
    program,
    `${port}`,
    ...Object.entries(options).map(([name, value]) => `${name}=${value}`),
  ]);
  const { stdout, success } = await new Deno.Command(command, { args, stderr: "inherit" }).output();
  const [, rate, time] =
    /([\d.]+) deliveries\/s, last delivery p50 ([\d.]+) ms/.exec(new TextDecoder().decode(stdout)) ??
      [];
  if (!success || rate === undefined) throw new Error(`${program} failed`);
  return { rate: Number(rate), time: Number(time) };
}
