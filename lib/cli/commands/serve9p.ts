/**
 * `ollie serve9p`: serves a bus as files, over 9P.
 *
 * @module
 */
import { UsageError } from "../errors.ts";
import { HELP_OPTION, parseArgs } from "../options/args.ts";
import { BACKEND_OPTIONS } from "../options/backend.ts";
import type { Command } from "../options/command.ts";
import { RETENTION_OPTION } from "../options/limits.ts";
import { MEMORY_OPTION, parseMemory } from "../options/memory.ts";
import { MODE_OPTION, parseListen, parseMode } from "../options/network.ts";
import { parseCount } from "../options/quantity.ts";
import { NO_SYNC_OPTION } from "../options/sync.ts";
import { LOG_OPTION, setUpLog } from "../output/log.ts";
import { prepareServer, runServer, SERVED_BUS_OPERAND } from "../server/server.ts";

const options = {
  listen: {
    short: "l",
    value: "ADDRESS",
    backends: ["9p"],
    many: true,
    help: "listen at unix:PATH or [HOST:]PORT (required); without HOST, only this machine can connect. Can be repeated",
  },
  ...RETENTION_OPTION,
  ...NO_SYNC_OPTION,
  ...HELP_OPTION,

  mode: {
    ...MODE_OPTION,
    heading: "Access and limits",
    help: "set the permissions of the Unix socket, as chmod does (default: 600)",
  },
  anonymous: { help: "allow an address that other machines can reach, although 9P has no authentication" },
  ...MEMORY_OPTION,
  "max-connections": { value: "N", help: "accept at most N connections (default: 1000 to 11181, by --memory)" },
  "max-fids": { value: "N", help: "allow at most N fids (file handles) per connection (default: 16384)" },

  ...LOG_OPTION,
  debug: { help: "print each 9P message on standard error" },
} as const;

/** The subcommand's definition, from which its help, completions and manual page are made. */
export const command: Command = {
  name: "serve9p",
  operands: [SERVED_BUS_OPERAND],
  description: `Serve a bus as files, over 9P2000, 9P2000.u and 9P2000.L, until SIGINT or SIGTERM. It creates a
missing directory, SQLite bus or stream. Without BUS or $OLLIE_BUS, it serves a bus in memory, and refuses delayed
events, recurring events and work groups. With mem:, it accepts them, and keeps them until it exits.

To subscribe, read the file event or event.json. To receive only some topics, first write a filter into the open file.
To publish, write lines of TOPIC PAYLOAD into pub, or lines of {"topic": TOPIC, "payload": PAYLOAD} into pub.json. After
a refused write, the file error has the reason. A worker reads its jobs from work/GROUP.

The files stats, capabilities and id describe the bus. If the bus stores events, topics/ has the last payload of each
topic, and log/ has all events by day. There is no authentication: every client that can connect can read, publish and
take jobs.`,
  options,
  examples: [
    ["ollie serve9p --listen unix:/run/ollie /tmp/a", "serve the directory /tmp/a"],
    ["mount -t 9p -o trans=unix /run/ollie /mnt/ollie", "mount this bus on Linux, as root"],
    ["ollie serve9p --listen tcp:5640", "serve a new bus in memory to this machine"],
    ["mount -t 9p -o trans=tcp,port=5640 127.0.0.1 /mnt/ollie", "mount this bus"],
  ],
};

/** Runs `ollie serve9p`. */
export async function run(args: readonly string[]): Promise<number> {
  const parsed = parseArgs(options, args, BACKEND_OPTIONS);
  const { values } = parsed;
  setUpLog("ollie serve9p", values.log);
  if (values.debug && values.log === "json") throw new UsageError("--debug prints text: leave out --log json");
  if (values.listen.length === 0) {
    throw new UsageError("name an address to listen at: --listen unix:PATH or tcp:HOST:PORT");
  }
  const listeners = values.listen.map((text) => ({ protocol: "9P", ...parseListen("--listen", text) } as const));
  const mode = parseMode("--mode", values.mode, { option: "--listen", addresses: listeners });
  const maxFids = parseCount(values["max-fids"] ?? "16384", "--max-fids");
  const { anonymous, "max-connections": connections } = values;
  const maxConnections = connections === undefined ? undefined : parseCount(connections, "--max-connections");
  const serverOptions = { anonymous, maxConnections, maxFids, memoryBytes: parseMemory(values.memory) };
  const server = await prepareServer("ollie serve9p", parsed, listeners);
  return await runServer(server, { options: serverOptions, mode, debug: values.debug });
}
