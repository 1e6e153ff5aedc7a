/**
 * The reasons with which an MQTT server refuses a packet: the codes of version 5, and their counterparts in 3.1.1.
 *
 * @see https://docs.oasis-open.org/mqtt/mqtt/v5.0/os/mqtt-v5.0-os.html#_Toc3901031
 * @module
 */
import { TopicError } from "../../core/event/topic.ts";
import { FilterError } from "../../core/filter/filter.ts";
import { BusError, ERROR_CODES } from "../../platform/errors/bus_error.ts";
import type { Log } from "../../platform/runtime/callbacks.ts";
import { formatPublicError } from "../../platform/errors/public_error.ts";

/** Reason codes, by their names in the standard. */
export const Reason = {
  success: 0x00,
  noSubscriptionExisted: 0x11,
  unspecifiedError: 0x80,
  malformedPacket: 0x81,
  protocolError: 0x82,
  implementationSpecificError: 0x83,
  unsupportedProtocolVersion: 0x84,
  clientIdentifierNotValid: 0x85,
  badUserNameOrPassword: 0x86,
  notAuthorized: 0x87,
  serverUnavailable: 0x88,
  serverShuttingDown: 0x8b,
  badAuthenticationMethod: 0x8c,
  keepAliveTimeout: 0x8d,
  sessionTakenOver: 0x8e,
  topicFilterInvalid: 0x8f,
  topicNameInvalid: 0x90,
  packetIdentifierNotFound: 0x92,
  receiveMaximumExceeded: 0x93,
  topicAliasInvalid: 0x94,
  packetTooLarge: 0x95,
  quotaExceeded: 0x97,
} as const;

/** Maximum length of a message, which may quote a topic. A text of MQTT has 65,535 bytes at most. */
const MAX_MESSAGE_CHARACTERS = 1000;

/** The error with which a server refuses a client's packet. The message is a sentence for a person. */
export class MqttError extends Error {
  /** One of {@linkcode Reason}. */
  readonly reason: number;

  /** @param reason one of {@linkcode Reason} */
  constructor(reason: number, message: string) {
    super(message.length > MAX_MESSAGE_CHARACTERS ? `${message.slice(0, MAX_MESSAGE_CHARACTERS)}...` : message);
    this.reason = reason;
  }
}

/** The CONNACK return codes of version 3.1.1, by the reasons of version 5. */
const RETURN_CODES: Readonly<Record<number, number>> = {
  [Reason.success]: 0,
  [Reason.unsupportedProtocolVersion]: 1,
  [Reason.clientIdentifierNotValid]: 2,
  [Reason.badUserNameOrPassword]: 4,
  [Reason.notAuthorized]: 5,
};

/**
 * Returns the code of a CONNACK in version 3.1.1.
 *
 * @param reason one of {@linkcode Reason}
 */
export function toConnectReturnCode(reason: number): number {
  const serverUnavailable = 3;
  return RETURN_CODES[reason] ?? serverUnavailable;
}

/**
 * Converts an error to the one that the client receives.
 *
 * @param log receives the message of an error that the client may not read
 * @returns `undefined` if the error does not concern the client, such as that its connection has closed
 */
export function toMqttError(error: unknown, log: Log): MqttError | undefined {
  if (error instanceof MqttError) return error;
  if (error instanceof TopicError) return new MqttError(Reason.topicNameInvalid, error.message);
  if (error instanceof FilterError) return new MqttError(Reason.topicFilterInvalid, error.message);
  if (!(error instanceof BusError)) return undefined;
  return new MqttError(Reason[ERROR_CODES[error.code].mqtt], formatPublicError(error, log));
}
