/** The server with `aiontfy`, the library of Home Assistant's ntfy integration. */
import assert from "node:assert/strict";
import { Tokens } from "../../../../lib/servers/ntfy/mod.ts";
import { serveDirectory } from "../../../servers/ntfy/served_directory.ts";
import { within } from "../../../support/deadline.ts";

const tokens = await Tokens.parse("home-t0ken home pub=alerts sub=alerts\n");

/** Runs `home_assistant.py`, and returns what it prints. */
async function runIntegration(url: string, ...login: string[]): Promise<string> {
  const args = [`${import.meta.dirname}/home_assistant.py`, url, ...login];
  const { success, stdout, stderr } = await within(new Deno.Command("python3-ntfy", { args }).output(), "aiontfy");
  assert(success, new TextDecoder().decode(stderr));
  return new TextDecoder().decode(stdout);
}

Deno.test("aiontfy sets up, publishes and subscribes on a server without tokens", async () => {
  await using served = serveDirectory();
  assert.equal(await runIntegration(served.url), "*\nDoor open\n");
  assert.equal(await runIntegration(served.url, "home", "unneeded"), "*\nDoor open\n");
});

Deno.test("aiontfy sets up, publishes and subscribes with a token as its password", async () => {
  await using served = serveDirectory({ tokens });
  assert.equal(await runIntegration(served.url, "home", "home-t0ken"), "home\nDoor open\n");
});

Deno.test("aiontfy recognizes the refusal of a wrong or missing password", async () => {
  await using served = serveDirectory({ tokens });
  assert.equal(await runIntegration(served.url, "home", "wrong"), "invalid_auth\n");
  assert.equal(await runIntegration(served.url), "invalid_auth\n");
});
