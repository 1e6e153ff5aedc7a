/** A worker of the tests, which the job "poison" kills. The jobs that begin beside that one never end. */
import { openBus } from "../../../../../mod.ts";

await using bus = await openBus(Deno.args[0]);
await bus.work("g", "video", async (job) => {
  if (job.text() === "poison") Deno.kill(Deno.pid, "SIGKILL");
  const running = await bus.jobs.jobs("g", ["running"]);
  if (running.some(({ id }) => id === Deno.args[1])) await new Promise(() => {});
}, { concurrency: 4, retries: 2, backoffMs: [0, 0] }).drain();
