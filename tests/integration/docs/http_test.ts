/** The examples of docs/http.md that need more checks than `pages_test.ts` has. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { startHub } from "../../servers/hub/running_hub.ts";
import { shell } from "../../support/ollie.ts";
import { parseExamples } from "../../support/page.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** Returns the block that contains `text`, for a hub at `port`. */
function findExample(text: string, port: number): string {
  const example = parseExamples("docs/http.md").find(({ code }) => code.includes(text));
  assert(example !== undefined, `docs/http.md has no block with ${text}`);
  return example.code.replaceAll(":8080", `:${port}`);
}

Deno.test("the polling loop of docs/http.md handles each order once when it is stopped and restarted", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  await using bus = new DirectoryBus(path);
  await using hub = await startHub(path);
  // The test's loop exits after a second without an order.
  const script = findExample("while order=", hub.port).replace("wait=30", "wait=1")
    .replace("; do\n", '; do\n  [ -n "$order" ] || break\n');
  const handled: number[] = [];
  for (const orders of [[1, 2, 3], [4, 5]]) {
    for (const n of orders) await bus.publish(`order.${n}`, `${n}`);
    const { stdout } = await shell(script, { cwd: directory.path });
    handled.push(...stdout.trim().split("\n").map((line) => JSON.parse(line).payload));
  }
  assert.deepEqual(handled, [1, 2, 3, 4, 5]);
});

for (const text of ["while order=", "--etag-compare", "while job="]) {
  Deno.test(`the curl with "${text}" in docs/http.md gives up on a silent connection`, async () => {
    using directory = temporaryDirectory();
    using silent = Deno.listen({ hostname: "127.0.0.1", port: 0 });
    const commands = findExample(text, silent.addr.port);
    const [waitSeconds, maxSeconds] = [/wait=(\d+)/, / -m (\d+)/].map((pattern) => Number(pattern.exec(commands)?.[1]));
    assert(maxSeconds > waitSeconds, "curl needs a timeout that is longer than the hub's wait");
    const { stderr } = await shell(commands.replace(/ -m \d+/, " -m 1"), { cwd: directory.path });
    assert.match(stderr, /curl: \(28\)/);
  });
}

Deno.test("the commands of docs/http.md list a reminder, and cancel it by its key", async () => {
  using directory = temporaryDirectory();
  await using hub = await startHub(directory.path);
  const { stdout } = await shell(findExample("key=reminder", hub.port));
  assert.match(stdout, /"topic":"order.overdue:7"/);
  const waiting = await (await fetch(`http://127.0.0.1:${hub.port}/later`)).json();
  assert.deepEqual(waiting.map(({ topic }: { topic: string }) => topic), ["backup"]);
});
