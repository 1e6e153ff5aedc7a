/** The system calls of all threads for an event in a directory, including those that Deno makes for its watch. */
import assert from "node:assert/strict";
import { temporaryDirectory } from "../../../support/temporary.ts";

const EVENTS = 300;

const PROGRAM = `import { openBus } from "${import.meta.resolve("../../../../mod.ts")}";
  await using bus = await openBus(Deno.args[0]);
  await bus.publish("first");
  const events = bus.subscribe("counted");
  await events.ready;
  await Promise.all(Array.from({ length: ${EVENTS} }, () => bus.publish("counted", 1, { headers: { a: "b" } })));
  for (let i = 0; i < ${EVENTS}; i++) await events.next();
  await bus.prune({ keep: 0 });`;

Deno.test("the life of an event in a directory takes few system calls with its name", async () => {
  using directory = temporaryDirectory();
  const trace = `${directory.path}/trace`;
  const strace = ["-f", "--seccomp-bpf", "-e", "trace=%file", "-s", "5000", "-o", trace];
  const args = [...strace, Deno.execPath(), "eval", PROGRAM, `${directory.path}/bus`];
  assert((await new Deno.Command("strace", { args, stderr: "inherit" }).output()).success);
  const calls = Deno.readTextFileSync(trace).split("\n").filter((line) => line.includes("_counted")).length / EVENTS;
  assert(calls > 5 && calls < 25, `${calls} calls for an event`);
});
