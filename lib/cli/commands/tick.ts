/**
 * `ollie tick`: publishes the delayed events of a bus that are due.
 *
 * @module
 */
import { DuePublisher } from "../../backends/directory/delayed/due_publisher.ts";
import { errorMessage } from "../../platform/runtime/errors.ts";
import { UsageError } from "../errors.ts";
import { checkOperands, HELP_OPTION } from "../options/args.ts";
import { parseBusArgs, parseBusOperand, resolveBus } from "../options/bus.ts";
import type { Command } from "../options/command.ts";
import { requireBus } from "../options/missing_bus.ts";
import { logLine } from "../output/failure.ts";
import { printResult } from "../output/stdout.ts";
import { dropPermissionsExcept } from "../sandbox/permissions.ts";

const options = {
  verbose: { short: "v", help: "print each published event's id" },
  ...HELP_OPTION,
} as const;

/** Its command line, for help, completions and the manual. */
export const command: Command = {
  name: "tick",
  operands: [{ value: "BUS", backends: ["directory", "sqlite"], optional: true }],
  description: `Publish the delayed events of BUS (default: $OLLIE_BUS, or .) that are due, and exit. ollie pub --in,
--at and --cron add such events.

You need this only for a directory or a database that no ollie subscribes to or serves. Then let cron or a systemd
timer run it. Several processes may run it at once: each event is published once.`,
  options,
  examples: [
    ["ollie tick /tmp/a", "publish the events that are due"],
    ["* * * * * ollie tick /tmp/a", "do so each minute, as a line of crontab -e"],
  ],
};

/**
 * Runs `ollie tick`.
 *
 * @param args the arguments after the subcommand
 * @returns the exit status
 */
export async function run(args: readonly string[]): Promise<number> {
  const { values, backendFlags, operands } = await parseBusArgs(options, args);
  checkOperands(operands, 1);
  const address = parseBusOperand(operands[0]);
  const resolved = await resolveBus(address, backendFlags);
  requireBus(resolved);
  if (resolved.path === undefined) {
    await using bus = resolved.bus;
    const { later } = bus;
    if (later?.publishDue === undefined) {
      throw new UsageError(
        `cannot publish the delayed events of ${address}: it is not a directory or a database; ` +
          "name one of these, since a hub, a 9P server and NATS publish their own",
      );
    }
    dropPermissionsExcept(...resolved.permissions);
    const ids = await later.publishDue();
    if (values.verbose) await printResult(formatIdLines(ids));
    return 0;
  }
  const { path } = resolved;
  dropPermissionsExcept("read", "write");

  const published: string[] = [];
  let status = 0;
  const onFailure = (error: unknown) => {
    logLine("ollie tick", errorMessage(error));
    status = 1;
  };
  await using publisher = new DuePublisher(path, { onPublished: (id) => void published.push(id), onFailure });
  await publisher.publishDue(await publisher.delayed.list(onFailure));
  if (values.verbose) await printResult(formatIdLines(published));
  return status;
}

function formatIdLines(ids: readonly string[]): string {
  return ids.map((id) => `${id}\n`).join("");
}
