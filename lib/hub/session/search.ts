/**
 * Searches the events of a replay for the texts of its request.
 *
 * @module
 */
import { isTurnOver, LONG_BYTES, yieldForLongStep, yieldToEventLoop } from "../../async/event_loop.ts";
import type { BusEvent } from "../../event/event.ts";
import type { FrameCache } from "../delivery/frames.ts";
import { MAX_TEXT_CHARACTERS, searchedText } from "../protocol/envelope.ts";

/** Interval of progress reports, in milliseconds. */
const REPORT_MS = 1000;

/** Number of characters that are searched in one step. For some texts, that takes 10 ms. */
const PIECE = 64 * 1024;

/** The search in one replay. */
export class ReplaySearch {
  readonly #patterns: readonly RegExp[];
  readonly #frames: FrameCache;
  readonly #onReach: (time: string) => void;
  /** When to report again, on the clock of `performance.now()`. */
  #reportAt = 0;

  /**
   * @param texts the texts
   * @param frames the frames of the hub
   * @param onReach called with the time of the first event, and then once a second with that of the next one
   */
  constructor(texts: readonly string[], frames: FrameCache, onReach: (time: string) => void) {
    this.#patterns = texts.map((text) => new RegExp(text.replace(/[\^$.*+?()[\]{}|\\/]/g, "\\$&"), "iu"));
    this.#frames = frames;
    this.#onReach = onReach;
  }

  /**
   * Whether an event has each text in its topic, its payload or its headers, in upper or lower case. Yields between time slices.
   *
   * @param event the next event of the replay, which the client may receive
   */
  async finds(event: BusEvent): Promise<boolean> {
    if (performance.now() >= this.#reportAt) {
      this.#onReach(event.time);
      this.#reportAt = performance.now() + REPORT_MS;
    }
    const missing = this.#patterns.filter((pattern) => !pattern.test(event.topic));
    if (missing.length === 0) return true;
    if (event.payload.length > LONG_BYTES) await yieldForLongStep();
    const text = searchedText(this.#frames.event(event).frame("position").text);
    for (const pattern of missing) {
      if (!await contains(text, pattern)) return false;
    }
    return true;
  }
}

async function contains(text: string, pattern: RegExp): Promise<boolean> {
  for (let at = 0; at < text.length; at += PIECE) {
    if (isTurnOver()) await yieldToEventLoop();
    // A match may begin in this chunk and end in the next one.
    if (pattern.test(text.slice(at, at + PIECE + MAX_TEXT_CHARACTERS))) return true;
  }
  return false;
}
