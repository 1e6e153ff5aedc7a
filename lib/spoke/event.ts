/**
 * An event as a `Spoke` receives it. Its value comes with the envelope, so its bytes are made only on demand.
 *
 * @module
 */
import { decodeExactPayload, type ReceivedEnvelope, type ReceivedEvent } from "../backends/hub/incoming.ts";
import { type EventHeaders, readPayload } from "../core/event/event.ts";
import type { SourceEvent } from "../core/typed/event.ts";
import { decodeBase64 } from "../platform/encoding/base64.ts";
import { tryOrUndefined } from "../platform/runtime/errors.ts";

/** The event of an envelope. */
export class EnvelopeEvent implements SourceEvent {
  readonly id: string;
  readonly time: string;
  readonly topic: string;
  readonly headers: EventHeaders | undefined;
  readonly deadline: number | undefined;
  readonly detail: unknown;
  readonly #received: ReceivedEvent;
  #payload: Uint8Array | undefined;

  constructor(received: ReceivedEvent) {
    const { envelope } = received;
    this.#received = received;
    this.id = envelope.at ?? "";
    this.time = envelope.time ?? "";
    this.topic = received.topic;
    this.headers = envelope.headers;
    this.deadline = envelope.deadline;
    this.detail = readDetail(envelope);
  }

  get payload(): Uint8Array {
    return this.#payload ??= decodeExactPayload(this.#received);
  }
}

/** Returns the value that was published. Only `payload_base64` has JSON that a strict parser would refuse. */
function readDetail({ payload, payload_base64, headers }: ReceivedEnvelope): unknown {
  if (payload_base64 === undefined) return payload;
  // A server without extensions passes on whatever its clients write there.
  return tryOrUndefined(() => readPayload(decodeBase64(payload_base64), headers))?.json?.value ?? payload;
}
