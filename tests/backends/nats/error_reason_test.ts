import assert from "node:assert/strict";
import { describeJetStreamError, describeNatsError } from "../../../lib/backends/nats/error_reason.ts";
import { errors } from "../../../lib/backends/nats/library.ts";

Deno.test("errors of the NATS client have a reason for the user", () => {
  for (
    const [error, reason] of [
      [new errors.AuthorizationError("Authorization Violation"), "it refuses this login, or requires one"],
      [new errors.UserAuthenticationExpiredError("expired"), "the credentials have expired"],
      [new errors.TimeoutError(), "it does not answer"],
      [new Error("unable to parse credentials"), "the credentials are not in the format of a credentials file"],
      [new Error("Connection refused (os error 111)"), "connection refused"],
      [new Error("maximum messages exceeded"), "maximum messages exceeded"],
    ] as const
  ) assert.equal(describeNatsError(error), reason);
});

Deno.test("an untrusted certificate is reported as the reason", () => {
  const error = new Error("invalid peer certificate: Expired");
  assert.match(describeNatsError(error), /^its certificate has expired; renew it/);
});

Deno.test("a server without JetStream is reported, with the remedy", () => {
  assert.match(describeJetStreamError(new Error("JetStream not enabled for account")), /start it with -js/);
  assert.equal(
    describeJetStreamError(new errors.TimeoutError()),
    "it does not answer; check the address, and the log of the server",
  );
});
