/**
 * The frames that a hub sends. It encodes each event and each batch once, however many clients receive it.
 *
 * @module
 */
import type { BusEvent } from "../../bus/event/event.ts";
import { writeJson } from "../../internal/text/json.ts";
import { envelopeOf, withOrigin, withPosition } from "../protocol/envelope.ts";

/**
 * A text with its length.
 *
 * The hub makes it once, however many clients receive it.
 */
export interface Frame {
  /** The text. */
  readonly text: string;
  /** Its length in bytes of UTF-8. */
  readonly bytes: number;
  /** When the event was published; `undefined` for other messages, and for copies. */
  readonly time: string | undefined;
  /** Number of slow clients that it is queued for. Only `UnreadFrames` changes it. */
  queues: number;
}

/** Frames that several send queues may share. So none of them may change the list. */
export interface FrameList {
  /** The frames, in the order to send them. */
  readonly list: readonly Frame[];
  /** Their length together, in bytes. */
  readonly bytes: number;
}

const utf8 = new TextEncoder();

const ASCII = /^[\0-\x7f]*$/;

/**
 * Measures a text.
 *
 * @param text any string
 * @returns its length in bytes of UTF-8
 */
export function bytesOf(text: string): number {
  return ASCII.test(text) ? text.length : utf8.encode(text).length;
}

/**
 * Makes a frame of a text.
 *
 * @param text an envelope
 * @param time when its event was published
 */
export function frameOf(text: string, time?: string): Frame {
  return { text, bytes: bytesOf(text), time, queues: 0 };
}

/**
 * Makes the frame of a control message.
 *
 * @param type such as `__error`
 * @param payload a JSON value
 */
export function controlFrame(type: string, payload: unknown): Frame {
  return frameOf(`{"type":${JSON.stringify(type)},"id":"","payload":${writeJson(payload)}}`);
}

/**
 * Makes a list of frames.
 *
 * @param list frames, in the order to send them
 */
export function frameListOf(list: readonly Frame[]): FrameList {
  return { list, bytes: list.reduce((sum, { bytes }) => sum + bytes, 0) };
}

/**
 * The members that a client receives besides the event itself: none; its id and time; or also the buses that it has
 * been on.
 */
export type Details = "none" | "position" | "via";

/** An event with its frames. */
class EncodedEvent {
  /** The event. */
  readonly event: BusEvent;
  /** Its frame without details. */
  readonly plain: Frame;
  /** When it was published, to measure how late it is sent. `undefined` for a copy, since its link has delayed it. */
  readonly #time: string | undefined;
  #positioned: Frame | undefined;
  #linked: Frame | undefined;

  /** @param event any */
  constructor(event: BusEvent) {
    this.event = event;
    this.#time = event.via === undefined ? event.time : undefined;
    this.plain = frameOf(envelopeOf(event), this.#time);
  }

  /** Returns the frame with some details. */
  frame(details: Details): Frame {
    if (details === "none") return this.plain;
    const positioned = this.#positioned ??= frameOf(withPosition(this.plain.text, this.event), this.#time);
    const { via, originalTime } = this.event;
    if (details === "position" || (via === undefined && originalTime === undefined)) return positioned;
    return this.#linked ??= frameOf(withOrigin(positioned.text, this.event), this.#time);
  }
}

/** Frames of one hub. */
export class FrameCache {
  #event: EncodedEvent | undefined;
  #settled: { readonly time: string; readonly frame: Frame } | undefined;

  /** Returns an event with its frames. */
  event(event: BusEvent): EncodedEvent {
    if (this.#event?.event !== event) this.#event = new EncodedEvent(event);
    return this.#event;
  }

  /** Returns the `__settled` message for a moment. */
  settled(time: string): Frame {
    if (this.#settled?.time !== time) {
      this.#settled = { time, frame: controlFrame("__settled", { time }) };
    }
    return this.#settled.frame;
  }
}

/** Frames that are sent as one. */
export type Batch = Pick<Frame, "text" | "bytes">;

/**
 * Joins frames into one for clients that accept batches. Clients of the same topics are sent the same batches, so the
 * last one is kept.
 */
export class BatchCache {
  #frames: readonly Frame[] = [];
  #joined: Batch = { text: "", bytes: 0 };

  /**
   * Joins frames, one a line.
   *
   * @param frames at least one
   */
  join(frames: readonly Frame[]): Batch {
    if (frames.length === 1) return frames[0];
    const known = this.#frames;
    if (known === frames) return this.#joined;
    if (known.length !== frames.length || known.some((frame, at) => frame !== frames[at])) {
      this.#frames = frames;
      this.#joined = {
        text: frames.map(({ text }) => text).join("\n"),
        bytes: frames.reduce((sum, { bytes }) => sum + bytes + 1, -1),
      };
    }
    return this.#joined;
  }
}

/**
 * Events in a row that have the same receivers. Each receiver is given all of them at once, and the receivers share one
 * list of frames.
 */
export class DeliveryGroup {
  /** Their topic. */
  readonly topic: string;
  /** The events, the oldest first. */
  readonly events: EncodedEvent[] = [];
  readonly #frames: { [Key in Details]?: FrameList } = {};

  /** @param topic of all events */
  constructor(topic: string) {
    this.topic = topic;
  }

  /** Returns the frames of its events. Add no event after the first call. */
  frames(details: Details): FrameList {
    return this.#frames[details] ??= frameListOf(this.events.map((encoded) => encoded.frame(details)));
  }
}
