/**
 * Refuses a stream of another format.
 *
 * Ollie records the format in the description of each stream that it creates, since NATS 2.9 has no metadata. A user
 * may lack the right to change an operator's stream. So messages and groups have the format, too. They decide for a
 * stream without such a description. Format 1 recorded no number.
 *
 * @module
 */
import { BusError } from "../../../platform/errors/bus_error.ts";
import { isForbidden } from "../error_reason.ts";
import { findHeaderValue, FORMAT, FORMAT_HEADER, parseStoredHeaders, readHeaders } from "../headers.ts";
import {
  type ConsumerInfo,
  type JetStreamManager,
  jetstreamManager,
  type NatsConnection,
  type StreamInfo,
} from "../library.ts";
import { fetchConsumers } from "./consumer_list.ts";

/** The description of a new stream, and a part of that of a group's consumer. */
export const FORMAT_DESCRIPTION = `Ollie format ${FORMAT}`;

/** The error for a stream of another format. */
export class StreamFormatError extends BusError {
  constructor(address: string, name: string, format: number) {
    const remedy = format > FORMAT
      ? "upgrade Ollie"
      : "finish its jobs with the older Ollie, then pipe its ollie events --json into ollie pub --json on a new stream";
    super(
      "unsupported",
      `cannot use the stream ${JSON.stringify(name)} at ${address}: ` +
        `it has format ${format}, and this Ollie knows format ${FORMAT}; ${remedy}`,
    );
  }
}

/** Checks the format of one stream, and of each that replaces it. */
export class FormatChecker {
  readonly #address: string;
  /** The creation time of the stream that has passed. Its content is read only once. */
  #passed: string | undefined;

  constructor(address: string) {
    this.#address = address;
  }

  /**
   * Passes a stream of this format, and one in which this user finds no trace of Ollie.
   *
   * @throws {StreamFormatError} If the stream has another format. Other errors are those of the requests.
   */
  async check(nats: NatsConnection, info: StreamInfo): Promise<void> {
    let format = parseDescription(info);
    if (format === undefined && this.#passed !== `${info.created}`) {
      const manager = await jetstreamManager(nats, { checkAPI: false });
      format = await findContentFormat(manager, info).catch((error) => {
        if (isForbidden(error)) return undefined;
        throw error;
      });
    }
    if (format !== undefined && format !== FORMAT) throw new StreamFormatError(this.#address, info.config.name, format);
    this.#passed = `${info.created}`;
  }
}

function parseDescription({ config }: StreamInfo | ConsumerInfo): number | undefined {
  const match = /\bOllie format (\d+)/.exec(config.description ?? "");
  return match === null ? undefined : Number(match[1]);
}

async function findContentFormat(manager: JetStreamManager, info: StreamInfo): Promise<number | undefined> {
  const { streams } = manager;
  const { config: { name, sources }, state } = info;
  const formats: number[] = [];
  for (const seq of state.messages === 0 ? [] : [state.first_seq, state.last_seq]) {
    const message = await streams.getMessage(name, { seq });
    const lines = message === null ? [] : parseStoredHeaders(message);
    const format = Number(findHeaderValue(lines, FORMAT_HEADER));
    if (format > 0) formats.push(format);
    // Other programs do not date their messages in this way.
    else if (readHeaders(lines).time !== undefined) formats.push(1);
  }
  // One stray event of an older publisher must not lock all other programs out.
  if (formats.length > 0) return formats.find((format) => format > FORMAT) ?? formats[0];
  // Groups and schedules can precede all events of Ollie.
  for (const consumer of state.consumer_count === 0 ? [] : await fetchConsumers(manager, name)) {
    if (consumer.config.description?.startsWith("Ollie's work group ")) return parseDescription(consumer) ?? 1;
  }
  const [later] = sources === undefined ? [] : await streams.names(`_ollie.later.${name}.>`).next();
  return later === undefined ? undefined : parseDescription(await streams.info(later)) ?? 1;
}
