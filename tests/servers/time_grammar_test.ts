/** Each interface reads times, durations, zones and cron expressions in the same way. */
import assert from "node:assert/strict";
import { HubBus, type RawBus, type RawSubscribeOptions } from "../../lib/backends/mod.ts";
import { parseViewHash } from "../../lib/dashboard/events/view_hash.ts";
import { callOllie } from "../support/shared_process.ts";
import { ServedDirectory } from "./hub/served_directory.ts";
import { serveDirectory } from "./ntfy/served_directory.ts";

const SQL_TIME = "2099-01-05 14:00:00+01";
const SQL_TIME_IN_UTC = "2099-01-05T13:00:00.000000000Z";

/** Returns a value as it stands in a URL: escaped, and as a user types it. */
function listUrlSpellings(text: string): string[] {
  return [encodeURIComponent(text), text.replaceAll(" ", "+")];
}

async function request(url: string, method = "GET"): Promise<string> {
  const response = await fetch(url, { method, body: method === "GET" ? undefined : "x" });
  return `${response.status} ${await response.text()}`;
}

async function listDueTimes(bus: RawBus): Promise<string[]> {
  return (await bus.later?.list() ?? []).map(({ time }) => time);
}

Deno.test("a due time as SQL prints it is the same in an option, a query, a batch and the library", async () => {
  await using served = await ServedDirectory.start();
  await using client = new HubBus(served.url);
  await callOllie(["pub", "--at", SQL_TIME, "-d", "x", served.path, "a"]);
  for (const due of listUrlSpellings(SQL_TIME)) await request(`${served.url}/pub/a?due=${due}`, "POST");
  const body = JSON.stringify({ topic: "a", payload: "x", due: SQL_TIME });
  const headers = { "content-type": "application/x-ndjson" };
  await (await fetch(`${served.url}/pub`, { method: "POST", body, headers })).text();
  for (const bus of [served.bus, client]) await bus.publish("a", "x", { due: SQL_TIME });
  assert.deepEqual(await listDueTimes(served.bus), Array(6).fill(SQL_TIME_IN_UTC));
});

Deno.test("a delay with spaces is the same in an option, a query and the library", async () => {
  await using served = await ServedDirectory.start();
  const before = Date.now();
  await callOllie(["pub", "--in", "1h 30m", "-d", "x", served.path, "a"]);
  for (const due of listUrlSpellings("1h 30m")) await request(`${served.url}/pub/a?due=${due}&ttl=90+min`, "POST");
  await served.bus.publish("a", "x", { due: "90 min" });
  const starts = (await listDueTimes(served.bus)).map((time) => Date.parse(time) - 5_400_000);
  assert.deepEqual(starts.map((start) => before <= start && start <= Date.now()), Array(4).fill(true));
});

Deno.test("a period selects the same events in a query and the library, also from before 1970", async () => {
  await using served = await ServedDirectory.start();
  await served.bus.publish("a", "one");
  const count = async (options: RawSubscribeOptions) =>
    (await Array.fromAsync(served.bus.subscribe("a", options))).length;
  for (const since of ["0001-01-01T00:00:00Z", "1970-01-01 00:00:00+01", "1h 30m", "1w"]) {
    assert.equal(await count({ from: { since }, until: "now" }), 1);
    assert.equal(await count({ from: "start", until: { before: since } }), 0);
    for (const text of listUrlSpellings(since)) {
      assert.match(await request(`${served.url}/sub/a?format=ndjson&since=${text}&wait=1+min`), /^200 .*"one"/);
      assert.equal(await request(`${served.url}/sub/a?format=ndjson&replay=all&until=${text}`), "200 ");
    }
  }
});

Deno.test("ntfy takes the same times and durations", async () => {
  await using served = serveDirectory();
  await request(`${served.url}/a`, "POST");
  for (const since of ["0001-01-01T00:00:00Z", "2020-01-05 14:00:00+01", "1h 30m", "1w"].flatMap(listUrlSpellings)) {
    assert.match(await request(`${served.url}/a/json?poll=1&since=${since}`), /^200 .*"message":"x"/, since);
  }
  for (const delay of listUrlSpellings(SQL_TIME)) await request(`${served.url}/a?delay=${delay}`, "POST");
  assert.deepEqual(await listDueTimes(served.bus), [SQL_TIME_IN_UTC, SQL_TIME_IN_UTC]);
});

Deno.test("the dashboard's address takes the same times", () => {
  for (const text of listUrlSpellings(SQL_TIME)) {
    const { since, until } = parseViewHash(`#since=0001-01-01&until=${text}`);
    assert.deepEqual([since, until], ["1970-01-01T00:00:00.000000000Z", SQL_TIME_IN_UTC]);
  }
});

Deno.test("each interface refuses an abbreviated zone and an expression of AWS", async () => {
  await using served = await ServedDirectory.start();
  await using client = new HubBus(served.url);
  const refusals = [
    ["0 12 * * *", "BST", /name one such as Europe\/London or UTC/],
    ["0 12 * * *", "ast", /name one such as America\/Halifax/],
    ["0 12 * * *", "ART", /name one such as America\/Argentina\/Buenos_Aires/],
    ["15 10 * * ? *", "UTC", /for an expression of AWS, leave out the year/],
    ["15 10 ? * * *", "UTC", /for an expression of AWS, leave out the year/],
  ] as const;
  for (const [cron, tz, reason] of refusals) {
    assert.match((await callOllie(["pub", "--cron", cron, "--tz", tz, "-d", "x", served.path, "a"])).stderr, reason);
    assert.match(await request(`${served.url}/pub/a?${new URLSearchParams({ cron, tz })}`, "POST"), reason);
    for (const bus of [served.bus, client]) {
      await assert.rejects(() => bus.publish("a", "x", { cron, timeZone: tz }), { code: "invalid", message: reason });
    }
  }
  assert.deepEqual(await listDueTimes(served.bus), []);
});

Deno.test("a schedule takes the short names of the tz database, and ? as a day", async () => {
  await using served = await ServedDirectory.start();
  const schedules = [["0 15 10 * 1 ?", "UTC", "10:15"], ["0 15 10 ? 1 *", "CET", "09:15"], [
    "15 10 * 1 ?",
    "EST",
    "15:15",
  ]];
  for (const [cron, timeZone, expected] of schedules) {
    assert.match((await served.bus.publish("a", "x", { cron, timeZone })).time, new RegExp(`T${expected}:00`));
  }
});
