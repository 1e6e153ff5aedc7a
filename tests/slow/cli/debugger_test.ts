/** SIGUSR1 ends a subcommand, and opens no debugger. */
import assert from "node:assert/strict";
import { sleep } from "../../../lib/platform/async/timers.ts";
import { within } from "../../support/deadline.ts";
import { OLLIE, Running } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const CLI = import.meta.resolve("../../../cli.ts");

const PROGRAMS: Readonly<Record<string, readonly string[]>> = {
  "as it is built": OLLIE,
  "from source": [Deno.execPath(), "run", "--allow-all", CLI],
  "from source without --allow-ffi": [Deno.execPath(), "run", "--no-prompt", "-RWNES", CLI],
};

/** Signals a process that has loaded, once Deno would listen. Nothing shows the end of Deno's half second. */
async function assertEndsOnSignal(running: Running): Promise<void> {
  await sleep(1000);
  running.signal("SIGUSR1");
  assert.equal((await within(running.status, "its end")).code, 138);
}

for (const [name, program] of Object.entries(PROGRAMS)) {
  Deno.test(`SIGUSR1 ends a hub ${name}`, async () => {
    using directory = temporaryDirectory();
    await using running = new Running([...program, "hub", "--listen", "0", directory.path]);
    await running.listening();
    await assertEndsOnSignal(running);
    // With the C library, the kernel ends the process, and no code of Deno sees the signal.
    if (!program.includes("-RWNES")) assert.equal((await running.status).signal, "SIGUSR1");
  });

  Deno.test(`SIGUSR1 ends a waiting ollie pub -d ${name}`, async () => {
    using server = Deno.listen({ hostname: "127.0.0.1", port: 0 });
    await using running = new Running([...program, "pub", "-d", "red", `ws://127.0.0.1:${server.addr.port}`, "color"]);
    using _connection = await within(server.accept(), "its connection");
    await assertEndsOnSignal(running);
  });
}
