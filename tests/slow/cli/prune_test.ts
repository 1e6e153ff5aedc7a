/** `ollie prune` in a terminal. */
import { listNames, make, nameAt } from "../../backends/directory/bus_files.ts";
import { until } from "../../support/deadline.ts";
import { OLLIE_IN_SHELL } from "../../support/ollie.ts";
import { exists, temporaryDirectory } from "../../support/temporary.ts";
import assert from "node:assert/strict";

const names = Array.from({ length: 10 }, (_, i) => nameAt(i));

Deno.test("ollie prune shows its progress on a terminal after a second, and clears it at the end", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const onTerminal = async (command: string) => {
    const { stdout } = await new Deno.Command("script", {
      args: ["-qec", command, "/dev/null"],
      env: { TERM: "xterm" },
      stdin: "null",
    }).output();
    return new TextDecoder().decode(stdout);
  };
  make(path, names, "x");
  const quick = await onTerminal(`${OLLIE_IN_SHELL} prune --keep 9 ${path}`);
  assert.equal(quick, "removed 1 event (258 bytes)\r\n");
  const pidFile = `${path}/pid`;
  // On a busy machine, the command may remove the events before this test can stop it.
  for (let many = 30_000, isShown = false; !isShown; many *= 2) {
    make(path, Array.from({ length: many }, (_, i) => nameAt(1000 + i)), "x");
    const oldest = `${path}/events/${listNames(path)[0]}`;
    const long = onTerminal(`${OLLIE_IN_SHELL} prune --keep 9 ${path} & echo $! >${pidFile}; wait $!`);
    await until("the first removal", () => !exists(oldest));
    const pid = Number(Deno.readTextFileSync(pidFile));
    try {
      // It shows its progress after a second, however fast this machine is.
      Deno.kill(pid, "SIGSTOP");
      await new Promise((resolve) => setTimeout(resolve, 1000));
      Deno.kill(pid, "SIGCONT");
    } catch (error) {
      if (!(error instanceof Deno.errors.NotFound)) throw error;
    }
    const lines = (await long).split("\r\x1b[K");
    isShown = lines.some((line) => /^removing \[#*\.*\] \d+% [\d,]+ of [\d,]+$/.test(line));
    assert(isShown || many < 1_000_000, lines.join("\n"));
    // The text after the last cleared line is what the terminal shows in the end.
    assert.match(lines.at(-1) ?? "", /^removed \d+ events \(\d+ bytes\)\r\n$/);
  }
});
