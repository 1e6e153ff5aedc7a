/**
 * The errors of the server, with the codes by which ntfy's clients know them.
 *
 * @module
 */
import { checkTopic, TopicError } from "../../core/event/topic.ts";
import { HttpError } from "../../platform/network/http_error.ts";

/** The codes, by the part of the request that is refused. Their first three digits are the status. */
const CODES = {
  email: 40001,
  delay: 40004,
  priority: 40007,
  since: 40008,
  topic: 40009,
  text: 40011,
  attach: 40013,
  upload: 40014,
  websocket: 40016,
  actions: 40018,
  icon: 40021,
  json: 40024,
  call: 40032,
  sequence: 40049,
} as const;

/** An error for which ntfy has a code of its own. */
export class NtfyError extends HttpError {
  /** The code in the body of the response. */
  readonly ntfyCode: number;

  /**
   * @param part the part of the request that is refused
   * @param message the reason and the remedy
   */
  constructor(part: keyof typeof CODES, message: string) {
    super(400, message);
    this.ntfyCode = CODES[part];
  }
}

/** Returns the code of any error. ntfy's general code ends in 00 for a bad request, and in 01 for other statuses. */
export function getNtfyCode(error: HttpError): number {
  if (error instanceof NtfyError) return error.ntfyCode;
  return error.status * 100 + (error.status === 400 ? 0 : 1);
}

/**
 * Checks the topic of a message.
 *
 * @throws {NtfyError} If the topic breaks a rule.
 */
export function checkNtfyTopic(topic: string): void {
  try {
    checkTopic(topic);
  } catch (error) {
    throw error instanceof TopicError ? new NtfyError("topic", error.message) : error;
  }
}
