/** The example of docs/jobs.md that `pages_test.ts` does not run. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { Background, parseExamples } from "../../support/page.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("the handler in docs/jobs.md works once its file is in the directory", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(`${directory.path}/bus`);
  await bus.publish("color", "red");
  const [{ code }] = parseExamples("docs/jobs.md").filter(({ mark }) => mark === "separate");
  await using worker = new Background(code.replaceAll("~/", "./"), directory.path);
  assert.equal(await worker.stdout.next(), "red is a color");
});
