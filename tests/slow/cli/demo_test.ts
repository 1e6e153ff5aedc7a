/** The demo in a terminal. */
import assert from "node:assert/strict";
import { quoteShellWord } from "../../../tools/demo/servers.ts";
import type { Running } from "../../support/ollie.ts";
import { startDemo, TASK } from "../../tools/running_demo.ts";

for (
  const [what, end] of [
    ["Ctrl-C", (terminal: Running) => terminal.write("\x03")],
    ["closing the terminal", (terminal: Running) => Promise.resolve(terminal.signal("SIGKILL"))],
  ] as const
) {
  Deno.test(`${what} ends the demo in a terminal without a message`, async () => {
    // If the tests run under `nohup`, they and all programs that they start ignore SIGHUP. So restore its default.
    const terminal = ["env", "--default-signal=HUP", "script", "--quiet", "--return"];
    await using demo = await startDemo([...terminal, "--command", TASK.map(quoteShellWord).join(" "), "/dev/null"]);
    await end(demo.running);
    const { code } = await demo.running.status;
    await demo.gone();
    if (what !== "Ctrl-C") return;
    assert.equal(code, 130);
    assert.deepEqual((await demo.running.stdout.rest()).map((line) => line.trim()), []);
  });
}
