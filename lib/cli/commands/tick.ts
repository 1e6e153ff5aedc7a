/**
 * `ollie tick`: publishes the delayed events of a bus that are due.
 *
 * @module
 */
import { UsageError } from "../errors.ts";
import { checkOperands, HELP_OPTION } from "../options/args.ts";
import { parseBusArgs, parseBusOperand } from "../options/bus.ts";
import type { Command } from "../options/command.ts";
import { requireBus } from "../options/missing_bus.ts";
import { resolveBus } from "../options/resolve_bus.ts";
import { printResult } from "../output/stdout.ts";
import { dropPermissionsExcept } from "../sandbox/permissions.ts";

const options = {
  verbose: { short: "v", help: "print each published event's id" },
  ...HELP_OPTION,
} as const;

/** The subcommand's definition, from which its help, completions and manual page are made. */
export const command: Command = {
  name: "tick",
  operands: [{ value: "BUS", backends: ["directory", "sqlite"], optional: true }],
  description: `Publish the events that were scheduled with ollie pub --in, --at or --cron and are now due, then exit.
Subscribers and servers do that themselves, so you need this only while none of them runs on the bus.

Run it from cron or a systemd timer. Several processes may run it at once: each event is published once.`,
  options,
  examples: [
    ["ollie tick /tmp/a", "publish the events that are due"],
    ["* * * * * ollie tick /tmp/a", "run it every minute, with this line in your crontab"],
  ],
};

/** Runs `ollie tick`. */
export async function run(args: readonly string[]): Promise<number> {
  const { values, backendFlags, operands } = await parseBusArgs(options, args);
  checkOperands(operands, 1);
  const address = parseBusOperand(operands[0]);
  const resolved = await resolveBus(address, backendFlags);
  await using bus = resolved.bus;
  requireBus(resolved.location);
  if (bus.later?.publishDue === undefined) {
    throw new UsageError(
      `cannot publish the delayed events of ${address}: it is not a directory or a SQLite bus; ` +
        "a hub, a 9P server and NATS publish their delayed events without ollie tick",
    );
  }
  dropPermissionsExcept(...resolved.permissions);
  const ids = await bus.later.publishDue();
  if (values.verbose) await printResult(ids.map((id) => `${id}\n`).join(""));
  return 0;
}
