/**
 * Keeps apart the lines of `ollie pub --json` that differ only in their ids, such as two equal sales in one second. A bus
 * recognizes a copy by its time, topic and payload, and would take the second line for a repeat.
 *
 * @module
 */
import type { CopyTest } from "../../../core/bus/publish/json_line.ts";
import { toPayloadBytes } from "../../../core/event/payload.ts";
import { hashBytes } from "../../../platform/encoding/hash.ts";

/** Number of recent lines that are always remembered. Twice as many take about 40 MB. */
const REMEMBERED_LINES = 100_000;

/** Returns a test for the lines of one input. A line is not a copy if an equal one had another id. */
export function createCopyTest(): CopyTest {
  let [older, newer] = [new Map<string, string>(), new Map<string, string>()];
  return (id, { time, topic, payload }) => {
    const content = `${time} ${topic} ${hashBytes(toPayloadBytes(topic, payload))}`;
    const idText = JSON.stringify(id);
    const firstId = newer.get(content) ?? older.get(content) ?? idText;
    if (newer.size >= REMEMBERED_LINES) [older, newer] = [newer, new Map()];
    newer.set(content, firstId);
    return firstId === idText;
  };
}
