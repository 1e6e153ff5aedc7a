/** `ollie work` with a process of a failed attempt that it cannot end. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../../lib/backends/mod.ts";
import { checkAlone, startWork } from "../../../../cli/commands/working.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";

Deno.test("a job waits while a process that the worker cannot find has its lock", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  const { id } = await bus.publish("color", "red");
  const hide = `env -i setsid bash -c 'exec 11<&-; echo $$; exec sleep 300 >&- 2>&-' &`;
  const script = `${checkAlone(`${path}/lock`)}; [ $OLLIE_ATTEMPT = 2 ] || { echo $(${hide}); exit 1; }`;
  await using running = await startWork(path, ["--backoff", "1ms"], script);
  const [, hidden] = await running.stdout.take(2);
  const [, waiting] = await running.stderr.take(2);
  Deno.kill(Number(hidden), "SIGKILL");
  const reason = "a process of an earlier attempt still runs, and cannot be ended";
  assert.equal(waiting, `ollie work: g: attempt 2 of color ${id} must wait: ${reason}`);
  assert.equal(await running.stdout.next(), "alone");
});
