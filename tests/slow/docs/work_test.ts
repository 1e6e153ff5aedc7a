/** The examples of docs/reference/work.md that a shell runs. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { until } from "../../support/deadline.ts";
import { OLLIE_IN_SHELL, Running, shell } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const DOCUMENT = Deno.readTextFileSync(new URL("../../../docs/reference/work.md", import.meta.url));
const [WORKER, PUBLISHER, HANDLER, REPLIER] = Array.from(DOCUMENT.matchAll(/^```sh\n(.*?)^```/gms), ([, code]) => code);

/** Starts an example that runs until it is stopped, on a bus of its own. */
async function start(example: string, bus: string): Promise<Running> {
  const script = example.replace("ollie", `exec ${OLLIE_IN_SHELL}`).replace("/tmp/a", bus);
  const running = new Running(["bash", "-c", script]);
  assert.match(await running.stderr.next() ?? "", /^ollie work: .*(working|works) on/);
  return running;
}

Deno.test("the two terminals of the first example show what the page says", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  await bus.publish("color", "red");
  await using worker = await start(WORKER, path);
  const [ada, eve, list, drop] = PUBLISHER.replaceAll("/tmp/a", path).trim().split("\n");
  await shell(ada);
  assert.equal(await worker.stdout.next(), "Hello, Ada!");
  await shell(eve);
  const said = await worker.stderr.take(4);
  assert.deepEqual([said[0], said[2]], ["who is Eve?", "who is Eve?"]);
  assert.match(said[3] ?? "", /; the job is dead$/);
  await until("the dead job", async () => (await bus.groups.list())[0].jobs.dead === 1);
  assert.match((await shell(list)).stdout, /^dead\t2\t.*\texit status 1: who is Eve\?\n$/);
  assert.equal((await shell(drop)).stdout, "dropped: 1\n");
});

Deno.test("the example of a handler works once its file is in the directory", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(`${path}/bus`);
  await bus.publish("color", "red");
  Deno.mkdirSync(`${path}/handlers`);
  Deno.writeTextFileSync(`${path}/handlers/colors`, HANDLER, { mode: 0o755 });
  await using worker = await start(`ollie work --handlers ${path}/handlers /tmp/a`, `${path}/bus`);
  assert.equal(await worker.stdout.next(), "red is a color");
});

Deno.test("the example of a reply answers a request", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await using _worker = await start(REPLIER, directory.path);
  assert.equal((await bus.request("double", "21")).text(), "42\n");
});
