/** The addresses of hubs over Iroh, and the types and the errors of its library. */
import assert from "node:assert/strict";
import { deriveSecret, parseIrohAddress } from "../../../lib/backends/iroh/address.ts";
import { formatIrohError } from "../../../lib/backends/iroh/endpoint.ts";
import { type IrohLibrary, loadIroh } from "../../../lib/backends/iroh/library.ts";
import "../../../lib/servers/iroh/mod.ts";

const SECRET = "0123456789abcdef".repeat(2);
const ENDPOINT = "endpointaacxrv6645wm55nu3hniuismaakhvreosriuhfme2wq4iovnavyxaaqbab7qaaab";

Deno.test("an address has a secret, perhaps a token, and an endpoint", () => {
  const name = "iroh://endpointaacxrv6645wm...";
  assert.deepEqual(parseIrohAddress(`iroh://${SECRET}@${ENDPOINT}`), {
    name,
    endpoint: ENDPOINT,
    secret: SECRET,
    token: undefined,
  });
  assert.equal(parseIrohAddress(`iroh://${SECRET}:a.b~c@${ENDPOINT}/`).token, "a.b~c");
});

Deno.test("an error about an address does not show the secret", () => {
  for (
    const address of [
      `iroh:${ENDPOINT}`,
      `iroh://${ENDPOINT}`,
      `iroh://${SECRET}@host`,
      `iroh://${SECRET}:a b@${ENDPOINT}`,
      `iroh://${SECRET}@${ENDPOINT} `,
    ]
  ) {
    assert.throws(() => parseIrohAddress(address), (error: Error) => {
      assert.match(error.message, /^this is not the address of a hub over Iroh; /);
      return !error.message.includes(SECRET);
    });
  }
});

Deno.test("a key always has the same secret, and two keys have different secrets", async () => {
  const secret = await deriveSecret(new Uint8Array(32));
  assert.match(secret, /^[\da-f]{32}$/);
  assert.equal(await deriveSecret(new Uint8Array(32)), secret);
  assert.notEqual(await deriveSecret(new Uint8Array(32).fill(1)), secret);
});

Deno.test("the npm package has what Ollie's types say", async () => {
  const library: IrohLibrary = await import("../../../lib/backends/iroh/package.ts");
  assert.equal(await loadIroh(), library);
});

Deno.test("an error of the library is shown as its last cause, without places in its source", () => {
  const bind = "Failed to bind sockets (/root/.cargo/iroh-1.4.1/src/socket.rs:943:24)\nCaused by:\n" +
    "    Address already in use (os error 98)\n\nStack backtrace:\n   0: <unknown>";
  assert.equal(formatIrohError(new Error(bind)), "address already in use");
  assert.equal(formatIrohError(new Error("ConnectionLost(TimedOut)")), "ConnectionLost(TimedOut)");
  assert.equal(formatIrohError(new Error("wrong prefix, expected endpoint")), "wrong prefix, expected endpoint");
  assert.equal(formatIrohError("text"), "text");
});
