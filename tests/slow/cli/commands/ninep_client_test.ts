/** `ollie 9p` as a client of `ollie serve9p`. */
import assert from "node:assert/strict";
import { until } from "../../../support/deadline.ts";
import { OLLIE, ollie, Running, shell, startServer } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

async function stat(address: string, name: string): Promise<number> {
  const { stdout } = await ollie(["9p", "-a", address, "read", "stats"]);
  return Number(new RegExp(`^${name} (\\d+)$`, "m").exec(stdout)?.[1]);
}

Deno.test("a client writes a filter and reads the events that match", async () => {
  using directory = temporaryDirectory();
  const { running, address } = await startServer("--listen", `unix:${directory.path}/s`);
  await using _ = running;
  await using reader = new Running([...OLLIE, "9p", "-a", address, "rdwrs", "event"]);
  await reader.write("color session.>\n");
  await reader.closeInput();
  await until("the subscription", async () => await stat(address, "subscriptions") === 1);
  const { code } = await shell(
    `printf 'number one\\ncolor red\\n' | ollie 9p write pub; printf 'session.a up' | ollie 9p write pub`,
    { env: { OLLIE_9P: address } },
  );
  assert.equal(code, 0);
  assert.deepEqual(await reader.stdout.take(2), ["color red", "session.a up"]);
  reader.signal("SIGINT");
  assert.equal((await reader.status).signal, "SIGINT");
  await until("its end", async () => await stat(address, "subscriptions") === 0);
});

Deno.test("ollie 9p read prints every event, and ls and stat describe the files", async () => {
  using directory = temporaryDirectory();
  const { running, address } = await startServer("-l", `unix:${directory.path}/s`, `${directory.path}/bus`);
  await using _ = running;
  const env = { OLLIE_9P: address };
  await using reader = new Running([...OLLIE, "9p", "-a", address, "read", "event.json"]);
  await until("the subscription", async () => await stat(address, "subscriptions") === 1);
  await shell(`ollie pub -d red ${directory.path}/bus color`);
  const event = JSON.parse(await reader.stdout.next() ?? "");
  assert.deepEqual([event.topic, event.payload], ["color", "red"]);
  const { stdout } = await ollie(["9p", "ls", "/"], { env });
  assert.deepEqual(stdout.split("\n"), [
    "capabilities",
    "error",
    "event",
    "event.json",
    "id",
    "log/",
    "pub",
    "pub.json",
    "stats",
    "topics/",
    "work/",
    "",
  ]);
  assert.match(
    (await ollie(["9p", "stat", "pub"], { env })).stdout,
    /^--w--w--w- ollie ollie 0 \S+Z pub \(qid 3 version 0\)\n$/,
  );
  assert.match((await ollie(["9p", "stat", "/"], { env })).stdout, /^dr-xr-xr-x /);
});
