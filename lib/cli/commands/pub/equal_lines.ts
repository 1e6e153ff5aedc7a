/**
 * Keeps apart the equal lines of `ollie pub --json`, such as two sales in one second. A bus or a link recognizes a copy
 * by its time, topic and payload, and would take the second line for a repeat.
 *
 * @module
 */
import type { SeriesEvent } from "../../../core/bus/publish/batch.ts";
import type { CopyTest } from "../../../core/bus/publish/json_line.ts";
import { toPayloadBytes } from "../../../core/event/payload.ts";
import { hashBytes } from "../../../platform/encoding/hash.ts";
import { formatTime } from "../../../platform/time/clock.ts";
import { parseEpochNs } from "../../../platform/time/parse.ts";

/** Number of recent lines that are always remembered. Twice as many take about 40 MB. */
const REMEMBERED_LINES = 100_000;

/** Returns a function that changes the value of a key, and returns the new one. It forgets the oldest keys. */
function createRecentValues<Value>(): (key: string, change: (value: Value | undefined) => Value) => Value {
  let [older, newer] = [new Map<string, Value>(), new Map<string, Value>()];
  return (key, change) => {
    const value = change(newer.get(key) ?? older.get(key));
    if (newer.size >= REMEMBERED_LINES) [older, newer] = [newer, new Map()];
    newer.set(key, value);
    return value;
  };
}

/** Returns a test for the lines of one input. A line is not a copy if an equal one had another id. */
export function createCopyTest(): CopyTest {
  const updateFirstId = createRecentValues<string>();
  return (id, { time, topic, payload }) => {
    const idText = JSON.stringify(id);
    const content = `${time} ${topic} ${hashBytes(toPayloadBytes(topic, payload))}`;
    return updateFirstId(content, (firstId = idText) => firstId) === idText;
  };
}

/** Returns a function that gives each line of one input the next free nanosecond, as a bus with `backdating` would. */
export function createTimeShifter(): (event: SeriesEvent) => SeriesEvent {
  const updateShift = createRecentValues<bigint>();
  return (event) => {
    const { time, topic, copy } = event;
    if (time === undefined) return event;
    const shift = updateShift(`${time} ${topic}`, (last = -1n) => last + 1n);
    return shift === 0n || copy ? event : { ...event, time: formatTime(parseEpochNs(time) + shift) };
  };
}
