/** `/readyz` fails while the files of a bus cannot be written, and recovers without a further publish. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/open_raw.ts";
import { serveHub } from "../../../../lib/servers/hub/serve.ts";
import { until } from "../../../support/deadline.ts";
import { AS_OTHERS, OLLIE, ollie, Running } from "../../../support/ollie.ts";
import { fillRest, smallDisk } from "../../../support/small_disk.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

async function ask(url: string, body?: string): Promise<string> {
  const response = await fetch(url, body === undefined ? {} : { method: "POST", body });
  return `${response.status} ${await response.text()}`;
}

function untilReadiness(url: string, pattern: RegExp): Promise<unknown> {
  return until(`${pattern} at /readyz`, async () => pattern.test(await ask(`${url}/readyz`)));
}

Deno.test("an idle hub is not ready while a subdirectory is read-only, and still serves readers", async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/bus`;
  await using hub = new Running([...AS_OTHERS, ...OLLIE, "hub", "--listen", "0", bus]);
  const url = await hub.listening();
  assert.match(await ask(`${url}/pub/color`, "red"), /^200 /);
  for (const part of ["events", "tmp"]) {
    Deno.chmodSync(`${bus}/${part}`, 0o500);
    await untilReadiness(url, /^503 the hub is not ready: the bus has failed: permission denied/);
    await using client = await openRawBus(url);
    assert.match(await client.identity(), /^\w{32}$/);
    assert.equal((await ollie(["events", url])).stdout, "red\n");
    Deno.chmodSync(`${bus}/${part}`, 0o700);
    await untilReadiness(url, /^200 /);
  }
  assert.equal([...Deno.readDirSync(`${bus}/events`)].length, 1);
});

Deno.test("a hub is not ready if it may only read its SQLite bus", async () => {
  using directory = temporaryDirectory();
  const file = `${directory.path}/bus.db`;
  await ollie(["pub", "-d", "red", `sqlite:${file}`, "color"]);
  for (const path of [file, `${file}-wal`]) Deno.chmodSync(path, 0o400);
  await using hub = new Running([...AS_OTHERS, ...OLLIE, "hub", "--listen", "0", `sqlite:${file}`]);
  assert.match(await ask(`${await hub.listening()}/readyz`), /^503 the hub is not ready: the bus has failed/);
});

for (const scheme of ["dir:", "sqlite:"]) {
  Deno.test(`a hub on ${scheme} and a hub in front of it are not ready while the disk is full`, async () => {
    using disk = smallDisk("size=16m");
    await using bus = await openRawBus(`${scheme}${disk.path}/bus`);
    await using back = await serveHub(bus, { port: 0, log() {} });
    await using client = await openRawBus(back.url);
    await using front = await serveHub(client, { port: 0, log() {} });
    assert.match(await ask(`${front.url}/pub/color`, "red"), /^200 /);
    const filler = `${disk.path}/filler`;
    Deno.mkdirSync(filler);
    fillRest(filler);
    await until("both hubs to be unready", async () => {
      await ask(`${front.url}/pub/color`, "x".repeat(100_000));
      return back.hub.outage !== undefined && front.hub.outage !== undefined;
    });
    assert.match(await ask(`${back.url}/readyz`), /^503 .*(?:full|space)/);
    Deno.removeSync(filler, { recursive: true });
    for (const { url } of [back, front]) await untilReadiness(url, /^200 /);
  });
}
