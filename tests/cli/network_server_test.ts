/** `ollie mqtt` and `ollie ntfy`, with the clients and the commands that their documentation shows. */
import assert from "node:assert/strict";
import { ollie, shell, startListening } from "../support/ollie.ts";
import { temporaryDirectory } from "../support/temporary.ts";
import { commandsIn } from "./network_server_fixtures.ts";

Deno.test("the commands in docs/reference/ntfy.md do what they say", async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/a`;
  const { running, address } = await startListening("ntfy", ["-l", "127.0.0.1:0", bus]);
  await using _ = running;
  const { stderr } = await shell(commandsIn("ntfy.md", new URL(address).port).replaceAll("/tmp/a", bus));
  assert.doesNotMatch(stderr, /ollie|bash/);
  const { stdout } = await ollie(["events", "-f", "{payload} {headers.title}", bus]);
  assert.equal(stdout, "disk full \nfailed Backup\ndone Backup\n");
});
