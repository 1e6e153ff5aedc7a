/**
 * `ollie request`: publishes a request and prints the answer.
 *
 * @module
 */
import { RequestError } from "../../core/bus/request.ts";
import { checkTopic } from "../../core/event/topic.ts";
import { ERROR_CODES } from "../../platform/errors/bus_error.ts";
import { UsageError } from "../errors.ts";
import { printStdinHint, readInput } from "../input.ts";
import { HELP_OPTION } from "../options/args.ts";
import { parseBusArgs, parseTargetAddress } from "../options/bus.ts";
import type { Command } from "../options/command.ts";
import { parseTimeout } from "../options/quantity.ts";
import { resolveBus } from "../options/resolve_bus.ts";
import { logLine } from "../output/failure.ts";
import { TerminalHint } from "../output/progress.ts";
import { printResult } from "../output/stdout.ts";
import { dropPermissionsExcept } from "../sandbox/permissions.ts";
import { checkKey, HEADER_OPTION, parseHeaders } from "./pub/mod.ts";

const options = {
  topic: { short: "t", value: "TOPIC", help: "publish under TOPIC; you can then leave out BUS" },
  data: { short: "d", value: "TEXT", help: "send TEXT instead of standard input" },
  timeout: {
    short: "W",
    value: "DURATION",
    help: "exit with status 124 if no answer arrives within DURATION (default: 30s)",
  },
  key: { value: "KEY", help: "set an idempotency key: until the request expires, a repeat only waits for its answer" },
  header: HEADER_OPTION,
  ...HELP_OPTION,
} as const;

/** The subcommand's definition, from which its help, completions and manual page are made. */
export const command: Command = {
  name: "request",
  operands: [{ value: "BUS", optional: true }, { value: "TOPIC", optional: true }],
  description: `Read standard input to its end, publish it as a request, and print the first answer unchanged.

ollie work --reply answers requests. Any other subscriber can answer, too, by publishing to the topic in the request's
header reply-to. If the answer has the header reply-error=REASON, ollie request prints REASON on standard error and
exits with status 1.`,
  options,
  examples: [
    ["ollie request /tmp/a resize < photo.png > small.png", "send a photo to a worker, and wait for the result"],
    ["ollie request -W 5s -d 21 /tmp/a double", "send a text, and wait for at most five seconds"],
    ["ollie request --key push-7 -W 1h -d 'git push' /tmp/a approval", "ask once, even if you repeat the command"],
  ],
};

/** Runs `ollie request`. */
export async function run(args: readonly string[]): Promise<number> {
  const { values, backendFlags, operands } = await parseBusArgs(options, args);
  const address = parseTargetAddress("ollie request", operands, values);
  const topic = operands[1] ?? values.topic;
  if (topic === undefined) throw new UsageError("name the bus and the topic: BUS TOPIC, or -t TOPIC");
  checkTopic(topic);
  checkKey(values.key);
  const { timeout = "30s" } = values;
  const timeoutMs = parseTimeout(timeout, "--timeout");
  const headers = parseHeaders(values.header);
  const resolved = await resolveBus(address, backendFlags, { isOneShot: true, creates: true });
  await using bus = resolved.bus;
  dropPermissionsExcept(...resolved.permissions);

  if (values.data === undefined) printStdinHint("ollie request");
  const payload = values.data ?? await readInput();
  try {
    using _waitingNotice = new TerminalHint("ollie request").showAfterDelay(
      `waiting for an answer, for at most ${timeout}`,
    );
    const response = await bus.request(topic, payload, { timeoutMs, headers, key: values.key });
    await printResult(response.payload);
    return 0;
  } catch (error) {
    if (!(error instanceof RequestError && error.isTimeout)) throw error;
    logLine(
      "ollie request",
      `${error.message} Start one with ollie work -e TOPIC --reply, or wait longer with --timeout`,
    );
    return ERROR_CODES[error.code].exit;
  }
}
