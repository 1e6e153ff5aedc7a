/**
 * `ollie ntfy`: a bus for ntfy clients.
 *
 * @module
 */
import { parseArgs } from "../options/args.ts";
import { BACKEND_OPTIONS } from "../options/backend.ts";
import type { Command } from "../options/command.ts";
import { parseListenPort } from "../options/network.ts";
import { setLogFormat } from "../output/log.ts";
import { prepareServer, runServer, SERVER_OPTIONS } from "../sandbox/server.ts";

/** Its command line, for help, completions and the manual. */
export const command: Command = {
  name: "ntfy",
  operands: [{ value: "BUS", optional: true, suggestions: ["mem:"] }],
  description: `Serve a bus to ntfy clients, over HTTP, until SIGINT or SIGTERM. Without --listen, the port is 2586. BUS
is a directory, a database, another server's address, or mem:, a bus in memory that ends with the server (default:
$OLLIE_BUS, or mem:). A missing directory or database is created.

Clients publish with POST /TOPIC, and subscribe with GET /TOPIC/json, /TOPIC/sse, /TOPIC/raw or /TOPIC/ws. The title,
the priority and the tags of a message are headers of the event.`,
  options: SERVER_OPTIONS,
  examples: [
    ["ollie ntfy /tmp/a", "serve the directory /tmp/a to this machine"],
    ["curl -H 'Title: Backup' -d done http://127.0.0.1:2586/backup", "publish a message there"],
    ["curl -sN http://127.0.0.1:2586/backup/json", "print messages as they come"],
  ],
};

/**
 * Runs `ollie ntfy`.
 *
 * @param args the arguments after the subcommand
 * @returns the exit status
 */
export async function run(args: readonly string[]): Promise<number> {
  const parsed = parseArgs(SERVER_OPTIONS, args, BACKEND_OPTIONS);
  setLogFormat(parsed.values.log);
  const address = parseListenPort("--listen", parsed.values.listen ?? "2586");
  return await runServer(await prepareServer("ollie ntfy", parsed, [{ protocol: "ntfy", ...address }]));
}
