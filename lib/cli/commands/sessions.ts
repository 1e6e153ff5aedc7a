/**
 * `ollie sessions`: lists the MQTT sessions that a bus stores, and deletes those whose clients will not return.
 *
 * @module
 */
import { redactSecrets } from "../../core/bus/address.ts";
import type { SessionStatus, SessionStore } from "../../core/bus/session_store.ts";
import { formatPortableJson } from "../../platform/encoding/json.ts";
import { pluralize } from "../../platform/encoding/plural.ts";
import { toPrintable } from "../../platform/encoding/printable.ts";
import { parseEpochMs } from "../../platform/time/clock.ts";
import { formatDuration } from "../../platform/time/duration.ts";
import { UsageError } from "../errors.ts";
import { splitAction } from "../options/action.ts";
import { createFormatOptions, HELP_OPTION } from "../options/args.ts";
import { parseBusArgs, parseBusOperand } from "../options/bus.ts";
import type { Command } from "../options/command.ts";
import { requireBus } from "../options/missing_bus.ts";
import { parseAge } from "../options/quantity.ts";
import { resolveBus } from "../options/resolve_bus.ts";
import { logLine } from "../output/failure.ts";
import { printResult } from "../output/stdout.ts";
import { type Columns, formatAlignedTable, formatTsv } from "../output/terminal.ts";
import { dropPermissionsExcept } from "../sandbox/permissions.ts";

/** Number of deletions that share a transaction. The hubs of the bus wait for it. */
const BATCH_SIZE = 500;

const COLUMNS: Columns = { CLIENT: "text", USER: "text", OFFLINE: "number", EXPIRES: "number", FILTERS: "text" };

const options = {
  user: { value: "NAME", help: "select only the sessions of the user NAME; '' selects clients without a token" },
  "older-than": { value: "DURATION", help: "select only clients that have been offline for DURATION, such as 90d" },
  ...createFormatOptions("an object for each session, on a line, with client, user, filters, disconnected and expires"),
  ...HELP_OPTION,
} as const;

const ACTIONS = {
  list: "list the sessions (default)",
  delete: "delete the sessions of offline clients, by their identifiers or by the options",
} as const;

/** The subcommand's definition, from which its help, completions and manual page are made. */
export const command: Command = {
  name: "sessions",
  operands: [
    { value: "ACTION", words: ACTIONS, skippable: true },
    { value: "BUS", backends: ["directory", "sqlite", "nats"], optional: true },
    { value: "CLIENT...", optional: true },
  ],
  description: `List or delete the MQTT sessions that a directory, a SQLite bus or NATS stores, even if no hub runs.
Each line shows the client identifier, the user, how long the client has been offline, when the session expires, and
its filters. In a pipe or a file, tabs separate the columns, and times in UTC replace the durations.

A deleted session loses its subscriptions and its missed messages, and a hub publishes its pending will. The events
stay on the bus. The session of a connected client is not deleted.`,
  options,
  examples: [
    ["ollie sessions /tmp/a", "list the sessions"],
    ["ollie sessions delete /tmp/a porch", "delete the session of one client"],
    ["ollie sessions delete --older-than 90d /tmp/a", "delete those of clients that have been away for 90 days"],
    ["ollie sessions delete --user ann /tmp/a", "delete those of one user"],
  ],
};

/** Runs `ollie sessions`. */
export async function run(args: readonly string[]): Promise<number> {
  const { values, backendFlags, operands } = await parseBusArgs(options, args);
  const [action, [operand, ...clients]] = splitAction(ACTIONS, operands);
  const { user, "older-than": age } = values;
  const minOfflineMs = age === undefined ? undefined : parseAge(age, "--older-than");
  if (action === "delete" && clients.length === 0 && user === undefined && age === undefined) {
    throw new UsageError("name the sessions to delete: delete BUS CLIENT..., --user NAME or --older-than DURATION");
  }
  if (action !== "delete" && clients.length > 0) {
    throw new UsageError(`unexpected argument ${JSON.stringify(clients[0])}`);
  }
  const address = parseBusOperand(operand);
  const resolved = await resolveBus(address, backendFlags);
  await using bus = resolved.bus;
  dropPermissionsExcept(...resolved.permissions);
  requireBus(resolved.location);
  const store = bus.sessions;
  if (store === undefined) {
    throw new UsageError(
      `cannot use the sessions of ${redactSecrets(address)}: only a directory on a local disk, a SQLite bus and NATS ` +
        "store them; for a hub, name the bus that it serves",
    );
  }

  const all = await store.list();
  const now = Date.now();
  const sessions = all.filter((session) =>
    session.user === (user ?? session.user) &&
    (minOfflineMs === undefined || (measureOfflineMs(session, now) ?? -1) >= minOfflineMs)
  );
  if (action !== "delete") {
    await printResult(values.json ? formatJsonLines(sessions) : formatSessions(sessions, now));
    return 0;
  }
  if (clients.length > 0) return await deleteNamed(store, sessions, clients);
  const count = await deleteAll(store, sessions.filter(({ disconnected }) => disconnected !== undefined));
  logLine("ollie sessions", `deleted ${pluralize(count, "session")} of offline clients`);
  return 0;
}

/** Returns `undefined` for a connected client. */
function measureOfflineMs({ disconnected }: SessionStatus, now: number): number | undefined {
  return disconnected === undefined ? undefined : Math.max(0, now - parseEpochMs(disconnected));
}

/** Deletes the sessions of some clients, and reports each refusal. Returns the exit status. */
async function deleteNamed(
  store: SessionStore,
  sessions: readonly SessionStatus[],
  clients: readonly string[],
): Promise<number> {
  const sessionsByClient = Map.groupBy(sessions, ({ client }) => client);
  const accepted: SessionStatus[] = [];
  for (const client of clients) {
    const found = sessionsByClient.get(client) ?? [];
    const refusal = findRefusal(found);
    if (refusal === undefined) accepted.push(found[0]);
    else logLine("ollie sessions", `cannot delete the session of ${JSON.stringify(client)}: ${refusal}`);
  }
  logLine("ollie sessions", `deleted ${pluralize(await deleteAll(store, accepted), "session")}`);
  return accepted.length === clients.length ? 0 : 1;
}

/** Returns why the sessions that have a client identifier must stay. */
function findRefusal(found: readonly SessionStatus[]): string | undefined {
  if (found.length === 0) return "no such session is stored, or the options exclude it; ollie sessions BUS lists them";
  if (found.length > 1) return "several users have a client with this identifier; add --user NAME";
  if (found[0].disconnected === undefined) return "the client is connected; disconnect it, or revoke its token";
}

/** Returns the number of the sessions that still existed. */
async function deleteAll(store: SessionStore, sessions: readonly SessionStatus[]): Promise<number> {
  let count = 0;
  for (let start = 0; start < sessions.length; start += BATCH_SIZE) {
    const results = await Promise.all(sessions.slice(start, start + BATCH_SIZE).map((name) => store.delete(name)));
    count += results.filter((existed) => existed).length;
  }
  return count;
}

function formatJsonLines(sessions: readonly SessionStatus[]): string {
  return sessions.map((session) => `${formatPortableJson(session)}\n`).join("");
}

/** Formats sessions as a table for a terminal, or as rows for programs. */
export function formatSessions(
  sessions: readonly SessionStatus[],
  now: number,
  isTerminal: boolean = Deno.stdout.isTerminal(),
): string {
  const rows = sessions.map((session) => {
    const { client, user, filters, disconnected = "", expires = "" } = session;
    const offlineMs = measureOfflineMs(session, now);
    const times = isTerminal
      ? [
        offlineMs === undefined ? "(connected)" : formatDuration(offlineMs),
        expires && `in ${formatDuration(Math.max(0, parseEpochMs(expires) - now))}`,
      ]
      : [disconnected, expires];
    // A pipe often ends at a terminal, too.
    return [client, user, ...times, filters.join(" ")].map(toPrintable);
  });
  return isTerminal ? formatAlignedTable(COLUMNS, rows) : formatTsv(rows);
}
