/** What a `Spoke` learns about its own events: the answer to a request, the state of a job, and reminders. */
import assert from "node:assert/strict";
import { serveHub, Tokens } from "../../lib/servers/hub/mod.ts";
import { reply, Spoke } from "../../lib/spoke/mod.ts";
import { MemoryBus } from "../../lib/backends/mod.ts";

/** Both users may use the same topics, and only the operator may work. */
const TOKENS = ["ana", "bob"].map((name) => `${name} ${name} pub=> sub=> schedule=>\n`).join("") + "root root all\n";

async function startHub(stack: AsyncDisposableStack) {
  const bus = stack.use(new MemoryBus());
  const hub = stack.use(await serveHub(bus, { port: 0, dashboard: false, tokens: await Tokens.parse(TOKENS) }));
  const [ana, bob, root] = ["ana", "bob", "root"].map((token) => stack.use(new Spoke(hub.url, { token })));
  return { bus, ana, bob, root };
}

Deno.test("a Spoke finds the job of its own event without its error or output, and no other job", async () => {
  await using stack = new AsyncDisposableStack();
  const { bus, ana, bob, root } = await startHub(stack);
  const jobs = stack.use(bus.work("print"));
  await jobs.ready;
  const { id } = await ana.publish("invoice:1", 10);
  const { value: job } = await jobs.next();
  job?.log("password=1");
  await job?.fail("password=2\npassword=3");

  const own = await ana.jobs.job("print", id);
  assert.deepEqual([own?.state, own?.reason, own?.attempts[0].status], ["dead", undefined, "failed"]);
  assert.doesNotMatch(JSON.stringify(own), /password/);
  assert.equal((await root.jobs.job("print", id))?.attempts[0].output, "password=1");
  assert.equal(await root.jobs.job("print", "99"), undefined);
  for (const [group, jobId] of [["print", id], ["print", "99"], ["missing", id]]) {
    await assert.rejects(bob.jobs.job(group, jobId), { code: "forbidden", message: /bob may not work in the group/ });
  }
});

Deno.test("a Spoke cancels its own reminder, and not that of another user", async () => {
  await using stack = new AsyncDisposableStack();
  const { bus, ana, bob } = await startHub(stack);
  const { id } = await ana.publish("invoice.due:1", null, { delayMs: 3_600_000 });
  assert.equal(await bob.later.cancel(id), false);
  assert.deepEqual([await ana.later.cancel(id), await ana.later.cancel(id)], [true, false]);
  assert.deepEqual(await bus.later.list(), []);
});

Deno.test("a Spoke on a port refuses to find a job or cancel a reminder", async () => {
  const { port1, port2 } = new MessageChannel();
  await using spoke = new Spoke(port1);
  await using _ = new Spoke(port2);
  const refusal = { code: "unsupported", message: /use the hub's URL$/ };
  await assert.rejects(spoke.jobs.job("print", "1"), refusal);
  await assert.rejects(spoke.later.cancel("1"), refusal);
});

Deno.test("a request with a typed answer has its name and payload checked", async () => {
  const { port1, port2 } = new MessageChannel();
  await using spoke = new Spoke<{ double: [number]; greet: [room: string, name: string]; ping: [] }>(port1);
  await using service = new Spoke(port2);
  service.addEventListener<number>("double", (event) => reply(service, event, 2 * event.detail));
  assert.equal((await spoke.request<number>("double", 21)).detail satisfies number, 42);
  const _unsent = () => [
    spoke.request<string>("greet:hall", "Ana", { timeoutMs: 1 }),
    spoke.request({ type: "greet", id: "hall" }, "Ana"),
    spoke.request("ping"),
    // @ts-expect-error: the name is not declared.
    spoke.request<number>("doubel", 21),
    // @ts-expect-error: the payload is that of another type.
    spoke.request<number>("double", "Ana"),
    // @ts-expect-error: the payload is missing.
    spoke.request("double"),
  ];
});
