/** The client in c/worker.c, a worker in C that speaks 9P2000 without a library. */
import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { until, within } from "../../support/deadline.ts";
import { Running, startServer } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("a worker in C prints each job and acknowledges it", async () => {
  using directory = temporaryDirectory();
  const program = `${directory.path}/worker`;
  const source = fileURLToPath(new URL("c/worker.c", import.meta.url));
  const args = ["-std=c23", "-pedantic", "-Wall", "-Wextra", "-Werror", "-o", program, source];
  const build = new Deno.Command("gcc", { args, stderr: "piped" });
  const { success, stderr } = await within(build.output(), "the end of gcc");
  assert(success, new TextDecoder().decode(stderr));

  const socket = `${directory.path}/s`;
  const { running } = await startServer("--listen", `unix:${socket}`, `${directory.path}/bus`);
  await using _ = running;
  await using bus = new DirectoryBus(`${directory.path}/bus`);
  await using worker = new Running([program, socket, "resize", "image.*"]);
  await until("the worker", async () => (await bus.groups.list()).length === 1);
  // The second job is longer than a message of this client.
  const long = "x".repeat(200_000);
  for (const [topic, payload] of [["image.a", "1"], ["text", "no"], ["image.b", long], ["image.c", "a\nb"]]) {
    await bus.publish(topic, payload);
  }
  assert.deepEqual(await worker.stdout.take(3), ["image.a 1", `image.b ${long}`, "image.c a\\nb"]);
  await until("the acknowledgements", async () => (await bus.groups.list())[0].done === 3);

  await using refused = new Running([program, socket, "resize", "a..b"]);
  assert.match(await refused.stderr.next() ?? "", /^worker: .*a\.\.b.*empty/);
});
