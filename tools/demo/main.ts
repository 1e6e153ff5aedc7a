/**
 * `deno task demo`: a bus with events of made-up services, to try each interface. It runs until Ctrl-C, and then
 * removes its files.
 *
 * The demo runs the executable that the environment variable OLLIE names, or else the source.
 *
 * @module
 */
import { printError } from "../../lib/cli/output/failure.ts";
import { disableDebuggerSignal, exitProcess, onSignal, waitForSignal } from "../../lib/cli/signals.ts";
import { openBus } from "../../mod.ts";
import { ENTRY, PERMISSIONS, ROOT } from "../release/program.ts";
import { startInvoices } from "./invoices.ts";
import { DemoServers, IS_WINDOWS, quoteShellWord } from "./servers.ts";
import { runServices } from "./services.ts";

/** The port of the dashboard, unless another program uses it. */
const PORT = "8080";

/** Limits for stored events, since a demo may run for days. */
const RETENTION = "keep=5000";

/** Time between two lines of a job's output, in milliseconds. A visitor should see them appear. */
const JOB_STEP_MS = 600;

/** The command line of ollie from its source, with the permissions of the executable. */
const FROM_SOURCE = [
  ...[Deno.execPath(), "run", "--quiet", ...PERMISSIONS],
  Deno.realPathSync(new URL(ENTRY, ROOT)),
];

disableDebuggerSignal();
exitProcess(await main());

async function main(): Promise<number> {
  // A terminal that is closed sends SIGHUP.
  const hangup = new Promise<Deno.Signal>((resolve) => onSignal("SIGHUP", () => resolve("SIGHUP")));
  const stopSignal = Promise.race([waitForSignal(), hangup]);
  const executable = Deno.env.get("OLLIE");
  try {
    await using servers = new DemoServers(executable === undefined ? FROM_SOURCE : [Deno.realPathSync(executable)]);
    const signal = await Promise.race([stopSignal, waitForParentExit(), runDemo(servers)]);
    return signal === "SIGINT" ? 130 : 0;
  } catch (error) {
    printError(`demo: ${error instanceof Error ? error.message : error}`);
    return 1;
  }
}

/** Starts the servers and publishes events until a server receives a signal, or something fails. */
async function runDemo(servers: DemoServers): Promise<Deno.Signal> {
  const path = IS_WINDOWS ? `sqlite:${servers.directory}/bus.db` : `${servers.directory}/bus`;
  const socket = await servers.start("serve9p", "--listen", IS_WINDOWS ? "0" : `unix:${servers.directory}/9p`, path);
  const startHub = (port: string) => servers.start("hub", "--listen", port, "--retention", RETENTION, path);
  const url = await startHub(PORT).catch(() => startHub("0"));
  // Windows could not remove a database that this process has open.
  await using bus = await openBus(IS_WINDOWS ? url.replace("http:", "ws:") : path);
  const { working } = await startInvoices(bus, JOB_STEP_MS);
  console.log(formatInstructions(servers, path, socket, url));
  return await Promise.race([servers.exited, runServices(bus), working.then(() => servers.exited)]);
}

function formatInstructions(servers: DemoServers, path: string, socket: string, url: string): string {
  const ollie = quoteShellWord(servers.ollie);
  const introduction =
    `A shop, a chat, agents, sensors and a build publish to one bus now. Watch them in a browser, at ${url}/`;
  if (IS_WINDOWS) return `${introduction}\nor with: deno task ollie sub -m -n -f text ${socket}\n\nCtrl-C ends this.`;
  return `${introduction}
or in another terminal, with any of the indented commands.

What sessions are up to, from the directory ${path}:
  ${ollie} sub -m -n -f text -e 'session.*.state' ${quoteShellWord(path)}

What is said in the chat, over 9P (write the filter, then read):
  echo 'message.sent:*' | ${ollie} 9p -a ${quoteShellWord(socket)} rdwrs event

What becomes of orders, over WebSocket:
  ${ollie} sub -m -n -f json -e 'order.>' ${quoteShellWord(url.replace("http:", "ws:"))}

The group that sends invoices ("jobs list", "jobs show" and "jobs logs -f" look up its jobs):
  ${ollie} jobs ${quoteShellWord(path)}

Say something yourself, to the clients that watch the chat:
  echo hello | ${ollie} pub ${quoteShellWord(path)} message.sent:conv-123

Ctrl-C ends this, and removes ${servers.directory}.`;
}

/** Waits until the parent process has exited. A task runner that is killed sends no signal. */
async function waitForParentExit(): Promise<Deno.Signal> {
  const parent = Deno.ppid;
  while (Deno.ppid === parent) await new Promise((resolve) => setTimeout(resolve, 1000));
  return "SIGHUP";
}
