/** `ollie sub` with thousands of events. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { OLLIE, ollie, Running } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("ollie sub prints stored events in larger writes", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (let i = 0; i < 3000; i++) await bus.publish("n", "x".repeat(99) + "\n");
  await bus.publish("last", "end\n");
  const trace = new Deno.Command("bash", {
    args: [
      "-c",
      `${OLLIE.map((word) => `'${word}'`).join(" ")} sub -m -c 3001 "$1" | dd bs=1M 2>&1 >/dev/null`,
      "-",
      directory.path,
    ],
  });
  // dd counts a record for each write that it receives.
  const [, whole, parts] = /^(\d+)\+(\d+) records in/.exec(new TextDecoder().decode((await trace.output()).stdout)) ??
    [];
  const pieces = Number(whole) + Number(parts);
  assert(pieces < 150, `${pieces} pieces for 3001 events`);
});

Deno.test("a cursor that begins with --new during a burst misses no event after the first that it prints", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (let i = 0; i < 3000; i++) await bus.publish("n", "old");
  let going = true;
  const publishing = (async () => {
    let i = 0;
    for (; going || i < 500; i++) {
      await bus.publish("new", `${i}\n`);
      await new Promise((resolve) => setTimeout(resolve, 1));
    }
    return i;
  })();
  const args = ["--cursor", `${directory.path}/cursor`, directory.path];
  const first = Number((await ollie(["sub", "-n", ...args])).stdout);
  going = false;
  const count = await publishing;
  await bus.publish("new", "end\n");
  // Events that were published before the first printed one, but found after it, may be printed, too.
  await using sub = await Running.sub("-m", ...args);
  const rest: string[] = [];
  for (let line; (line = await sub.stdout.next()) !== "end";) rest.push(String(line));
  assert.deepEqual(
    rest.map(Number).filter((i) => i >= first),
    Array.from({ length: count - first - 1 }, (_, i) => first + 1 + i),
  );
});
