/** The signatures of webhooks, with the examples that GitHub and Standard Webhooks publish. */
import assert from "node:assert/strict";
import { createHmac } from "node:crypto";
import { readDeliveryId, verifyWebhook } from "../../../lib/servers/auth/webhook_signature.ts";

const GITHUB_SECRET = "It's a Secret to Everybody";
const GITHUB_SIGNATURE = "sha256=757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17";

const SECRET = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
const SIGNATURE = "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=";
const ID = "msg_p5jXN8AQM9LWM0D4loKWxJek";
const SECONDS = 1614265330;
const OTHER_SIGNATURE = `v1,${"A".repeat(43)}=`;

const utf8 = new TextEncoder();

function verifyGitHub({ signature = GITHUB_SIGNATURE, body = "Hello, World!", secrets = [GITHUB_SECRET] }) {
  return verifyWebhook(new Headers({ "x-hub-signature-256": signature }), utf8.encode(body), secrets);
}

/** Verifies the example of Standard Webhooks with some changes, and returns its delivery id. */
async function verifyStandard({
  prefix = "webhook",
  id = ID,
  timestamp = SECONDS,
  signature = SIGNATURE,
  body = '{"test": 2432232314}',
  secrets = [SECRET],
  now = SECONDS,
}) {
  const headers = new Headers({
    // No signature covers this id.
    "webhook-id": "forged",
    [`${prefix}-id`]: id,
    [`${prefix}-timestamp`]: `${timestamp}`,
    [`${prefix}-signature`]: signature,
  });
  return readDeliveryId(headers, await verifyWebhook(headers, utf8.encode(body), secrets, 1000 * now));
}

Deno.test("GitHub's example is accepted, also beside another secret", async () => {
  await verifyGitHub({});
  await verifyGitHub({ secrets: [SECRET, GITHUB_SECRET] });
});

Deno.test("GitHub's example is refused when a part of it is changed", async () => {
  const signatures = ["", "sha256=", GITHUB_SIGNATURE.slice(0, -2), `${GITHUB_SIGNATURE.slice(0, -1)}8`];
  const changes = [{ body: "Hello, World!\n" }, { secrets: ["other"] }, { secrets: [] }];
  for (const change of [...changes, ...signatures.map((signature) => ({ signature }))]) {
    await assert.rejects(verifyGitHub(change), { status: 401, message: /its x-hub-signature-256 is wrong; / });
  }
});

Deno.test("the example of Standard Webhooks is accepted, also under Svix's names and among other signatures", async () => {
  const signature = `v1a,${"A".repeat(86)}== v1,! ${OTHER_SIGNATURE} ${SIGNATURE}`;
  for (const change of [{}, { prefix: "svix" }, { signature }, { secrets: [GITHUB_SECRET, "whsec_AAAA", SECRET] }]) {
    assert.equal(await verifyStandard(change), ID);
  }
});

Deno.test("the example of Standard Webhooks is refused when a part of it is changed", async () => {
  const signatures = ["", "v1,", OTHER_SIGNATURE, SIGNATURE.replace("v1", "v2"), SIGNATURE.slice(0, 23)];
  // Only the first sixteen count.
  signatures.push(`${OTHER_SIGNATURE} `.repeat(16) + SIGNATURE);
  const changes = [{ id: "msg_2" }, { timestamp: SECONDS + 1 }, { body: "{}" }, { secrets: [GITHUB_SECRET] }];
  for (const change of [...changes, ...signatures.map((signature) => ({ signature }))]) {
    await assert.rejects(verifyStandard(change), { status: 401, message: /its webhook-signature is wrong; / });
  }
});

Deno.test("a secret of Standard Webhooks may have a version, or no prefix", async () => {
  for (const secret of [`v1,${SECRET}`, SECRET.slice("whsec_".length)]) await verifyStandard({ secrets: [secret] });
});

Deno.test("a sender of Standard Webhooks may use the text of its secret as the key", async () => {
  for (const secret of ["polar_whs_ovyN6cPrTv56", SECRET]) {
    const signature = `v1,${createHmac("sha256", secret).update(`${ID}.${SECONDS}.{}`).digest("base64")}`;
    await verifyStandard({ signature, body: "{}", secrets: [secret] });
  }
  const id = "urn:evt.1=";
  const signature = `v1,${createHmac("sha256", "text").update(`${id}.${SECONDS}.{}`).digest("base64")}`;
  await verifyStandard({ id, signature, body: "{}", secrets: ["text"] });
});

Deno.test("a signature of one scheme is not valid for another body in the other scheme", async () => {
  const sign = (text: string) => createHmac("sha256", GITHUB_SECRET).update(text).digest();
  const standardText = `${ID}.${SECONDS}.{}`;
  const asGitHub = { body: standardText, signature: `sha256=${sign(standardText).toString("hex")}` };
  await assert.rejects(verifyGitHub(asGitHub), { status: 401 });
  const signature = `v1,${sign(`{"ref":"a.${SECONDS}.b"}`).toString("base64")}`;
  const asStandard = { id: '{"ref":"a', body: 'b"}', signature, secrets: [GITHUB_SECRET] };
  await assert.rejects(verifyStandard(asStandard), { status: 401 });
});

Deno.test("a request without a signature is refused", async () => {
  const verified = verifyWebhook(new Headers(), new Uint8Array(), [SECRET]);
  await assert.rejects(verified, { status: 401, message: /it has no signature/ });
});

Deno.test("a timestamp may differ from the clock by five minutes", async () => {
  for (const sign of [1, -1]) {
    await verifyStandard({ now: SECONDS + sign * 300 });
    await assert.rejects(verifyStandard({ now: SECONDS + sign * 301 }), {
      status: 401,
      message: /its webhook-timestamp is not within 300 seconds of the hub's time; /,
    });
  }
});

Deno.test("a timestamp that is not a whole number is refused, even if it is signed", async () => {
  const timestamp = SECONDS + 0.5;
  const hmac = createHmac("sha256", Uint8Array.fromBase64(SECRET.slice("whsec_".length)));
  const signature = `v1,${hmac.update(`${ID}.${timestamp}.{}`).digest("base64")}`;
  await assert.rejects(verifyStandard({ timestamp, signature, body: "{}" }), /its webhook-timestamp is not/);
});
