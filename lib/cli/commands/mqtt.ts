/**
 * `ollie mqtt`: a bus for MQTT clients.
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
  name: "mqtt",
  operands: [{ value: "BUS", optional: true, suggestions: ["mem:"] }],
  description: `Serve a bus over MQTT 3.1.1 and 5, until SIGINT or SIGTERM. The port is 1883, unless --listen names
another. It also takes MQTT over WebSocket. BUS is a directory, a database, another server's address, or mem:, a bus in
memory that ends with the server (default: $OLLIE_BUS, or mem:). A missing directory or database is created.

The event color.wall is a message with the topic color/wall. A new subscriber first gets the retained message
of each topic, as from mosquitto_pub -r or ollie pub --retain. With --tokens, a client's password is its token.`,
  options: SERVER_OPTIONS,
  examples: [
    ["ollie mqtt /tmp/a", "serve the directory /tmp/a to this machine"],
    ["mosquitto_pub -r -t color/wall -m red", "publish an event there, and retain it"],
    ["mosquitto_sub -v -t 'color/#'", "print the retained events, and then new ones"],
    ["ollie mqtt -l 0.0.0.0:8883 --cert c.pem --key k.pem --tokens t /tmp/a", "serve other machines, with TLS"],
  ],
};

/**
 * Runs `ollie mqtt`.
 *
 * @param args the arguments after the subcommand
 * @returns the exit status
 */
export async function run(args: readonly string[]): Promise<number> {
  const parsed = parseArgs(SERVER_OPTIONS, args, BACKEND_OPTIONS);
  setLogFormat(parsed.values.log);
  const address = parseListenPort("--listen", parsed.values.listen ?? "1883");
  return await runServer(await prepareServer("ollie mqtt", parsed, [{ protocol: "MQTT", ...address }]));
}
