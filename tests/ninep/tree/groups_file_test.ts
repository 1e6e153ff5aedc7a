/** The commands that clients write into `groups`. */
import assert from "node:assert/strict";
import { MemoryBus } from "../../../mod.ts";
import { NinepBus } from "../../../lib/ninep/mod.ts";
import { MemoryBudget } from "../../../lib/internal/memory.ts";
import type { ReadRequest, WriteRequest } from "../../../lib/ninep/tree/file.ts";
import { NinepServer } from "../../../lib/ninep/server/server.ts";
import { statOf } from "../../../lib/ninep/tree/stat.ts";
import { GroupsFile } from "../../../lib/ninep/tree/groups_file.ts";

const run = (bus: MemoryBus, text: string, file = new GroupsFile(bus, new MemoryBudget(1e6))) =>
  new Promise<void>((done, fail) => file.write({ offset: 0n, data: new TextEncoder().encode(text), done, fail }));

Deno.test("the commands of a fid run one after another", async () => {
  await using bus = new MemoryBus();
  const begun: unknown[] = [];
  let running = 0;
  bus.groups.jobs = async (group, states) => {
    begun.push([group, states]);
    assert.equal(++running, 1);
    await new Promise((resolve) => setTimeout(resolve));
    running--;
    if (group === "b") throw new Error("a fault");
    return [];
  };
  const file = new GroupsFile(bus, new MemoryBudget(1e6));
  const [, failed] = await Promise.allSettled([
    run(bus, "jobs a", file),
    run(bus, "jobs b", file),
    run(bus, `jobs c${" dead".repeat(1000)} waiting`, file),
  ]);
  assert.equal(failed.status, "rejected");
  // A state that is repeated counts once.
  assert.deepEqual(begun, [["a", undefined], ["b", undefined], ["c", ["dead", "waiting"]]]);
});

Deno.test("a slow command does not delay those of other clients, since four commands can run at once", async () => {
  await using bus = new MemoryBus();
  const running: { readonly group: string; end(jobs: number): void }[] = [];
  bus.groups.drop = (group) => new Promise((end) => running.push({ group, end }));
  const groups = () => running.map(({ group }) => group).join("");
  const drops = Array.from("abcdef", (group) => run(bus, `drop ${group}`));
  await run(bus, "list");
  assert.equal(groups(), "abcd");
  running[2].end(0);
  await drops[2];
  await run(bus, "list");
  assert.equal(groups(), "abcde");
  for (const [at, drop] of drops.entries()) {
    running[at].end(0);
    await drop;
  }
  assert.equal(groups(), "abcdef");
});

Deno.test("clients that have to wait for a list of the groups get the same list", async () => {
  await using bus = new MemoryBus();
  let lists = 0;
  bus.groups.list = async () => {
    lists++;
    await new Promise((resolve) => setTimeout(resolve));
    return [];
  };
  await Promise.all(Array.from({ length: 100 }, () => run(bus, "list")));
  assert.equal(lists, 5);
  await run(bus, "list");
  assert.equal(lists, 6);
});

Deno.test("a client can read the result of a command before the command has ended", async () => {
  await using bus = new MemoryBus();
  bus.groups.drop = async () => {
    await new Promise((resolve) => setTimeout(resolve));
    return 3;
  };
  const file = new GroupsFile(bus, new MemoryBudget(1e6));
  const dropped = run(bus, "drop g", file);
  const result = await new Promise<Uint8Array>((answer, fail) =>
    file.read({ offset: 0n, count: 100, room: () => undefined, answer, fail })
  );
  await dropped;
  assert.equal(new TextDecoder().decode(result), '{"jobs":3}\n');
});

Deno.test("a command has a limited number of words", async () => {
  await using bus = new MemoryBus();
  await assert.rejects(run(bus, `retry a${" b".repeat(10_000)}`), {
    message: "the command has 10001 words, and 10000 are allowed",
  });
});

Deno.test("a client gives up a server whose answer to a command does not end", async () => {
  const stat = (name: string) => statOf({ name, permissions: 0o666, path: 1n, seconds: 0 });
  const data = new Uint8Array(1024 * 1024).fill(32);
  const endless = {
    read: (request: ReadRequest) => request.answer(data.subarray(0, request.count)),
    write: (request: WriteRequest) => request.done(),
    flush() {},
    close() {},
  };
  const root = { stat: stat("/"), entries: new Map([["groups", { stat: stat("groups"), open: () => endless }]]) };
  const server = new NinepServer(root);
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const accepting = listener.accept().then((connection) => server.serve(connection));
  await using bus = new NinepBus(`tcp:127.0.0.1:${listener.addr.port}`);
  await assert.rejects(bus.groups.list(), { message: /^the server sent more than 268435456 bytes in one answer/ });
  await bus.close();
  await accepting;
});
