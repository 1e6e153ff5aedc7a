/** Delays in words. */
import assert from "node:assert/strict";
import { mock } from "node:test";
import { parseDelay } from "../../../lib/servers/ntfy/time.ts";

/** Reads a delay on Tuesday, 6 January 2099, at 15:20:30 local time. */
function parseOnTuesday(text: string): Date {
  const now = mock.method(Date, "now", () => new Date("2099-01-06T15:20:30").getTime());
  try {
    return new Date(parseDelay(text));
  } finally {
    now.mock.restore();
  }
}

Deno.test("a delay in words ends at the next such moment", () => {
  for (
    const [text, due] of [
      ["8:30pm", "06T20:30"],
      ["at 10am", "07T10:00"],
      ["15:20", "07T15:20"],
      ["noon", "07T12:00"],
      ["tomorrow", "07T15:20:30"],
      ["Tomorrow, 10am", "07T10:00"],
      ["10am tomorrow", "07T10:00"],
      ["sun, 7am", "11T07:00"],
      ["Monday", "12T15:20:30"],
      ["Tuesday", "13T15:20:30"],
      ["Tuesday, 7am", "13T07:00"],
      ["Tuesday, 7pm", "13T19:00"],
      ["20 January, 9am", "20T09:00"],
      ["Monday, Jan 12, 9am", "12T09:00"],
    ]
  ) assert.deepEqual(parseOnTuesday(text), new Date(`2099-01-${due}`), text);
});

Deno.test("a delay in words is refused when it is past, ambiguous, partly unknown or too long", () => {
  const past = ["yesterday", "last Monday", "today, 10am"];
  const unclear = [
    "10",
    "5/1",
    "13pm",
    "2099-02-30",
    "10am to 11am",
    "not tomorrow",
    "tomorrow, 25:00",
    "Friday, Jan 12",
  ];
  for (const text of [...past, ...unclear, `tomorrow${" ".repeat(60)}10am`]) {
    assert.throws(() => parseOnTuesday(text), { message: /^cannot delay the message until / }, text);
  }
});
