/**
 * `ollie serve9p`: serves a bus as files, over 9P.
 *
 * @module
 */
import { findBackend } from "../../../backends/registry.ts";
import { hostAndPort, isLoopback } from "../../../internal/network/address.ts";
import { formatNinepAddress, type NinepAddress, parseNinepAddress } from "../../../ninep/address.ts";
import { SocketFile } from "../../../ninep/server/socket_file.ts";
import { UsageError } from "../../errors.ts";
import { checkOperands, HELP_OPTION, parseArgs, printHelp } from "../../options/args.ts";
import { BACKEND_OPTIONS } from "../../options/backend.ts";
import { busAddress } from "../../options/bus.ts";
import type { Command } from "../../options/command.ts";
import { RETAIN_OPTION } from "../../options/limits.ts";
import { parseServerAddress } from "../../options/network.ts";
import { parseCount } from "../../options/quantity.ts";
import { LOG_OPTION, useLogFormat } from "../../output/log.ts";
import { reloadOnChange, reportNothingToReload } from "../../sandbox/reload.ts";
import { beginServer, readServedBus, runSandboxed } from "../../sandbox/supervisor.ts";
import type { NinepSettings } from "./worker.ts";

const WHO = "ollie serve9p";

const options = {
  listen: {
    short: "l",
    value: "ADDRESS",
    backends: ["9p"],
    many: true,
    help: "listen at unix:PATH or tcp:[HOST:]PORT; without HOST, only this machine can connect; repeat it to " +
      "listen at several addresses",
  },
  mode: {
    value: "MODE",
    suggestions: ["600", "660", "666"],
    help: "set the permissions of unix:PATH (default: 600); MODE is as for chmod",
  },
  "max-connections": { value: "N", help: "accept at most N connections (default: 1000)" },
  "max-fids": { value: "N", help: "accept at most N fids a connection (default: 16384)" },
  ...RETAIN_OPTION,
  ...LOG_OPTION,
  debug: { help: "print each message on standard error" },
  ...HELP_OPTION,
} as const;

/** Its command line, for help, completions and the manual. */
export const command: Command = {
  name: "serve9p",
  operands: [{ value: "BUS", optional: true, suggestions: ["mem:"] }],
  description: `Serve a bus over 9P2000, 9P2000.u and 9P2000.L, until SIGINT or SIGTERM. BUS is a directory, another
server's address, or mem:, a bus in memory that ends with the server (default: $OLLIE_BUS, or mem:). A missing directory
is created.

The files are event and event.json (read them for events, write a filter into them first to read only what matches), pub
(write lines: TOPIC PAYLOAD), pub.json (lines of JSON: {"topic": TOPIC, "payload": PAYLOAD}), stats, and id, the identity
of the bus. If the bus keeps its events, topics/ has the last payload of each topic, and log/ has all events by day. A
worker reads its jobs from work/GROUP. An operator manages the work groups through the file groups. After a refused
write, the file error has the reason. 9P has no authentication here: every client that can connect can read, publish and
change work groups.`,
  options,
  examples: [
    ["ollie serve9p --listen unix:/run/ollie /tmp/a", "serve the directory /tmp/a"],
    ["mount -t 9p -o trans=unix /run/ollie /mnt/ollie", "mount this bus on Linux, as root"],
    ["ollie serve9p --listen tcp:5640", "serve a new bus in memory to this machine"],
    ["mount -t 9p -o trans=tcp,port=5640 127.0.0.1 /mnt/ollie", "mount this bus"],
  ],
};

/**
 * Runs `ollie serve9p`.
 *
 * @param args the arguments after the subcommand
 * @returns the exit status
 */
export async function run(args: readonly string[]): Promise<number> {
  const { values, given, operands } = parseArgs(options, args, BACKEND_OPTIONS);
  if (values.help) return await printHelp(command);
  useLogFormat(values.log);
  checkOperands(operands, 1);
  if (values.debug && values.log === "json") throw new UsageError("--debug prints text: leave out --log json");
  const bus = busAddress(operands[0], { otherwise: "mem:" });
  if (values.listen.length === 0) {
    throw new UsageError("name an address to listen at: --listen unix:PATH or tcp:HOST:PORT");
  }
  const addresses = values.listen.map((address) => parseServerAddress(address, "--listen: "));
  if (
    findBackend(bus).name === "9p" &&
    addresses.map(formatNinepAddress).includes(formatNinepAddress(parseNinepAddress(bus)))
  ) {
    throw new UsageError(`cannot serve ${bus} at its own address: name another bus, or listen elsewhere`);
  }
  const mode = parseMode(values.mode ?? "600");
  const maxConnections = parseCount(values["max-connections"] ?? "1000", "--max-connections");
  const maxFids = parseCount(values["max-fids"] ?? "16384", "--max-fids");
  const served = await readServedBus(bus, given, values.retain);
  const process = beginServer();
  // Without a listener, SIGHUP would end the server.
  using _ = reloadOnChange(WHO, [], () => reportNothingToReload(WHO));

  using sockets = new DisposableStack();
  const places: SocketFile[] = [];
  const listen: NinepAddress[] = [];
  for (const address of addresses) {
    if (address.transport === "tcp") {
      listen.push(address);
    } else {
      const place = sockets.use(await SocketFile.prepare(address.path, mode));
      places.push(place);
      listen.push({ transport: "unix", path: place.path });
    }
  }
  return await runSandboxed<NinepSettings>({
    ...process,
    who: WHO,
    log: values.log,
    module: new URL("./worker.ts", import.meta.url),
    served,
    access: {
      directories: places.map(({ directory }) => directory),
      sockets: places.map(({ path }) => path),
      hosts: listen.flatMap((address) =>
        address.transport === "tcp" ? [hostAndPort(address.hostname, address.port)] : []
      ),
    },
    settings: { listen, maxConnections, maxFids, debug: values.debug },
    // At its end, this process removes the sockets.
    kept: places.length > 0 ? ["read", "write"] : [],
    listening: (listened) => {
      for (const place of places) place.put();
      return addresses.map((address, i) => address.transport === "unix" ? formatNinepAddress(address) : listened[i]);
    },
    remark: warningFor,
  });
}

function warningFor(address: string): string | undefined {
  const parsed = parseNinepAddress(address);
  if (parsed.transport === "unix" || isLoopback(parsed.hostname)) return undefined;
  return `warning: ${address} can be reached from other machines, and 9P has no authentication here`;
}

function parseMode(text: string): number {
  if (!/^0?[0-7]{3}$/.test(text)) {
    throw new UsageError(`--mode takes three octal digits such as 600 or 660, not ${JSON.stringify(text)}`);
  }
  return parseInt(text, 8);
}
