/** The text of an error for a client, and the part of it that only the log receives. */
import assert from "node:assert/strict";
import { FilterError } from "../../../lib/core/filter/filter_error.ts";
import {
  BusError,
  locateText,
  markPublic,
  prefixLocation,
  toUnacknowledgedError,
  wrapError,
} from "../../../lib/platform/errors/bus_error.ts";
import { formatPublicError } from "../../../lib/platform/errors/public_error.ts";

const SEE_LOG = "; the operator's log has the reason";

/** Returns the text for the client, followed by the lines of the log. */
function report(error: unknown): string[] {
  const logged: string[] = [];
  return [formatPublicError(error, (line) => logged.push(line)), ...logged];
}

Deno.test("a client receives a general sentence for an unmarked error, and the log receives its message", () => {
  const message = 'cannot use "my bus" at db.internal: the password hunter2 is wrong';
  assert.deepEqual(report(new BusError("forbidden", message)), [`the bus has denied access${SEE_LOG}`, message]);
  assert.deepEqual(report(new Error(message)), [`the bus has failed${SEE_LOG}`, message]);
  assert.deepEqual(report(message), [`the bus has failed${SEE_LOG}`, message]);
});

Deno.test("a client receives a public message unchanged, even if a part of it looks like a path", () => {
  const message = "send them to POST /pub/TOPIC of a hub, as user:17";
  assert.deepEqual(report(new BusError("forbidden", markPublic(message))), [message]);
  assert.deepEqual(report(new FilterError(message)), [message]);
});

Deno.test("an error names its location in its message, and not to a client", () => {
  const located = new BusError("refused", locateText("bus", (bus) => `${bus} is busy`));
  assert.deepEqual([located.message, ...report(located)], ["bus is busy", "the bus is busy"]);
  const prefixed = toUnacknowledgedError(new BusError("failed", prefixLocation("ws://h/", "it is busy")));
  const text = "it is busy; the event may or may not be stored";
  assert.deepEqual([prefixed.message, ...report(prefixed)], [`ws://h/: ${text}`, text]);
});

Deno.test("a private reason stays private when another error includes it", () => {
  const error = new BusError("failed", { ...markPublic("cannot read it"), privateReason: "/a is damaged" });
  assert.deepEqual(report(error), [`cannot read it${SEE_LOG}`, "cannot read it: /a is damaged"]);
  assert.doesNotMatch(report(toUnacknowledgedError(error))[0], /damaged/);
});

Deno.test("an error is not public because its cause is", () => {
  const error = wrapError(new BusError("invalid", markPublic("it is wrong")), "cannot use /a: it is wrong");
  assert.equal(report(error)[0], `the bus has refused the request as invalid${SEE_LOG}`);
});

Deno.test("a client learns that the disk is full, and not which file is on it", () => {
  const cause = Object.assign(new Error("ENOSPC: write '/a/b'"), { code: "ENOSPC" });
  assert.equal(report(wrapError(cause, "cannot publish to /a"))[0], "the bus has failed: no space left on device");
});

Deno.test("a client learns a fault of the disk from SQLite, which does not always give its result code", () => {
  const reasons = { "database or disk is full": "no space left on device", "disk I/O error": "input/output error" };
  for (const [message, reason] of Object.entries(reasons)) {
    const cause = Object.assign(new Error(message), { code: "ERR_SQLITE_ERROR" });
    assert.equal(report(wrapError(cause, "cannot publish to /a"))[0], `the bus has failed: ${reason}`);
  }
});

Deno.test("the log receives a repeated error once, and each other error too", () => {
  const logged: string[] = [];
  const log = (line: string) => void logged.push(line);
  for (const message of ["a", "a", "b", "a"]) formatPublicError(new Error(message), log);
  assert.deepEqual(logged, ["a", "b"]);
});
