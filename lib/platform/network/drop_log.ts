/**
 * Logs why a server has closed the connection of a client.
 *
 * @module
 */
import { toPrintable, toSingleLine } from "../encoding/printable.ts";
import { throttleLog } from "../runtime/throttle_log.ts";

/** A client, as far as the server knows it. */
interface DroppedClient {
  /** Number of the client's connection. */
  readonly id?: number;
  /** Name of the client's token, or its identifier in MQTT. */
  readonly name?: string;
  /** The client's IP address. */
  readonly address?: string;
}

/**
 * Logs that the server has closed a connection.
 *
 * @param kind a fixed name, if the reason has a number or a text that the client can choose
 */
export type DropLog = (client: DroppedClient, reason: string, kind?: string) => void;

/** Maximum characters of a name, and of a reason. A client can send a megabyte for either. */
const MAX_CHARACTERS = 300;

/** Makes the log of one server. It has each kind of reason at most once a minute, so clients cannot flood it. */
export function createDropLog(log: (message: string) => void = () => {}): DropLog {
  const logThrottled = throttleLog(log);
  return (client, reason, kind = reason) => logThrottled(kind, formatDrop(client, reason));
}

/** Formats the line for a closed connection. */
export function formatDrop({ id, name, address }: DroppedClient, reason: string): string {
  const connection = id === undefined ? "a connection" : `connection ${id}`;
  const nameClause = name ? ` of ${JSON.stringify(name.slice(0, MAX_CHARACTERS))}` : "";
  const addressClause = address === undefined ? "" : ` from ${address}`;
  return toSingleLine(
    toPrintable(`closed ${connection}${nameClause}${addressClause}: ${reason.slice(0, MAX_CHARACTERS)}`),
  );
}
