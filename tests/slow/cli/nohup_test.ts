/** SIGHUP ends a subcommand, unless `nohup` has started it. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { until, within } from "../../support/deadline.ts";
import { IS_COMPILED, OLLIE, Running } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/**
 * Subcommands that copy each event from the bus `from`, or each line of their input, to their output or the bus `to`.
 */
const SUBCOMMANDS: readonly ((from: string, to: string) => string[])[] = [
  (from) => ["work", "-g", "g", from, "--", "cat"],
  (from) => ["sub", "-m", from],
  (from, to) => ["link", from, to],
  (_, to) => ["pub", "-l", to],
];

/** Waits until Deno has replaced the action of SIGHUP, as it does soon after its start. */
function catchesHangUp({ pid }: Running): Promise<void> {
  return until(
    "a handler of SIGHUP",
    () => /^SigCgt:.*[13579bdf]$/m.test(Deno.readTextFileSync(`/proc/${pid}/status`)),
  );
}

for (const args of SUBCOMMANDS) {
  for (const isNohup of [true, false]) {
    const outcome = isNohup ? "survives SIGHUP under nohup" : "ends on SIGHUP without nohup";
    Deno.test(`ollie ${args("FROM", "TO").join(" ")} ${outcome}`, async () => {
      using directory = temporaryDirectory();
      const [from, to] = [`${directory.path}/from`, `${directory.path}/to`];
      await using source = new DirectoryBus(from);
      Deno.mkdirSync(`${from}/events`, { recursive: true });
      await using target = new DirectoryBus(to);
      await using copies = target.subscribe(">");
      await copies.ready;
      // The tests themselves may run under `nohup`.
      const under = isNohup ? ["nohup"] : ["env", "--default-signal=HUP"];
      await using running = new Running([...under, ...OLLIE, ...args(from, to)]);
      // A link copies only the events that follow its first line.
      if (args(from, to)[0] === "link") assert.match(await running.stderr.next() ?? "", /copying/);
      const copy = async (line: string) => {
        await Promise.all([source.publish("color", `${line}\n`), running.write(`${line}\n`)]);
        if (!args(from, to).includes(to)) return await running.stdout.next();
        return (await within(copies.next(), "the copy")).value?.text().trim();
      };
      assert.equal(await copy("red"), "red");
      // The executable has a handler only under `nohup`.
      if (isNohup || !IS_COMPILED) await catchesHangUp(running);
      running.signal("SIGHUP");
      if (isNohup) assert.equal(await copy("green"), "green");
      else assert.equal((await within(running.status, "its end")).signal, "SIGHUP");
    });
  }
}
