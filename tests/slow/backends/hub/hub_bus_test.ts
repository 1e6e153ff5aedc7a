/** Clients of `ollie hub` as a process: its restart, and a chain of two hubs. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import { RestartedHub, startHub } from "../../../servers/hub/running_hub.ts";
import { ollie, Running } from "../../../support/ollie.ts";
import { REJECT_ON_LOSS, takeTexts } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

Deno.test("a hub on a mem: bus refuses to replay, and its restart fails a subscription", async () => {
  await using hub = await RestartedHub.start();
  await using bus = await openRawBus(hub.url);
  await assert.rejects(bus.subscribe("n", { ...REJECT_ON_LOSS, from: "start" }).ready, /a mem: bus keeps no events/);
  await using events = bus.subscribe("n", REJECT_ON_LOSS);
  await events.ready;
  await bus.publish("n", "1");
  assert.deepEqual(await takeTexts(events, 1), ["1"]);
  await hub.kill();
  await hub.restart();
  await assert.rejects(events.next(), /events may have been missed/);
  // The bus itself still works.
  await using again = bus.subscribe("n", REJECT_ON_LOSS);
  await again.ready;
  await bus.publish("n", "2");
  assert.deepEqual(await takeTexts(again, 1), ["2"]);
});

Deno.test("ollie pub and ollie sub use a hub, and a hub can serve another hub", async () => {
  using directory = temporaryDirectory();
  await using far = await startHub(directory.path);
  await using near = await startHub(far.url);
  await using live = await Running.sub("-m", "-f", "text", near.url);
  for (const [address, data] of [[far.url, "red"], [near.url, "green"], [directory.path, "blue"]]) {
    const { code, stderr } = await ollie(["pub", "-d", data, address, "color"]);
    assert.deepEqual([code, stderr], [0, ""]);
    assert.equal(await live.stdout.next(), `color ${data}`);
  }
  assert.equal(
    (await ollie(["sub", "-H", "-c", "3", "-f", "text", near.url])).stdout,
    "color red\ncolor green\ncolor blue\n",
  );
  // `ollie sub` drops the permissions that it does not need. With a cursor, it needs those for files.
  const cursor = `${directory.path}/cursor`;
  for (const data of ["red", "green", "blue"]) {
    const { code, stdout, stderr } = await ollie(["sub", "--cursor", cursor, far.url]);
    assert.deepEqual([code, stdout, stderr], [0, data, ""]);
  }
  const { code, stderr } = await ollie(["pub", "-d", "x", "ws://127.0.0.1:1"]);
  assert.equal(code, 1);
  assert.match(stderr, /^ollie pub: cannot connect to ws:\/\/127\.0\.0\.1:1\/: no hub answers there[^\n]*\n$/);
  assert.match((await ollie(["sub", "ws://a b"])).stderr, /^ollie sub: "ws:\/\/a b" is not a hub's address/);
});
