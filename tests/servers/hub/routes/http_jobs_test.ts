/** Work groups for clients that have only HTTP: jobs with a lease, and the counters of the groups. */
import assert from "node:assert/strict";
import { mock } from "node:test";
import { setImmediate } from "node:timers/promises";
import { DirectoryBus, HubBus, type Jobs, MemoryBus, type RawJob } from "../../../../lib/backends/mod.ts";
import { formatLeaseToken, parseLeaseToken } from "../../../../lib/protocols/hub/lease_token.ts";
import { createHubHandler, serveHub, Tokens } from "../../../../lib/servers/hub/mod.ts";
import { until, within } from "../../../support/deadline.ts";
import { awaitReady } from "../../../support/reading.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { ask, bearer } from "../../auth/access_requests.ts";
import { Served } from "./served_jobs.ts";

async function next(jobs: Jobs): Promise<RawJob> {
  const { value } = await within(jobs.next(), "a job");
  assert(value !== undefined);
  return value;
}

Deno.test("POST waits for a job and returns its payload and headers", async () => {
  await using hub = await Served.start();
  const waiting = hub.ask("POST", "/g?filter=image.*&retries=1");
  await until("the group", async () => (await hub.bus.groups.list())[0]?.workers === 1);
  await hub.bus.publish("image.né", "red", { headers: { "x-size": "5", "content-type": "text/color" } });
  const { status, headers, text } = await waiting;
  assert.deepEqual([status, text], [200, "red"]);
  assert.deepEqual(
    ["content-type", "ollie-header-x-size", "ollie-attempt", "etag"].map((name) => headers.get(name)),
    ["text/color; charset=utf-8", "5", "1", '"1"'],
  );
  assert.equal(decodeURIComponent(escape(headers.get("ollie-topic") ?? "")), "image.né");
  const job = headers.get("ollie-job");
  assert.equal((await hub.ask("DELETE", `/g/${job}`)).status, 204);
  assert.equal((await hub.bus.groups.list())[0].done, 1);
  assert.deepEqual(await hub.ask("DELETE", `/g/${job}`).then(({ status }) => status), 404);
});

Deno.test("group-limit= sets the limit of a group, and limit= is refused", async () => {
  await using hub = await Served.start();
  await hub.publishTo("g", "red");
  const { status, text } = await hub.ask("POST", "/g?limit=1");
  assert.match(`${status} ${text}`, /^400 unknown parameter "limit"; .* group-limit=/);
  assert.equal((await hub.bus.groups.list())[0].limit, undefined);
  assert.equal((await hub.ask("POST", "/g?group-limit=2")).text, "red");
  assert.equal((await hub.bus.groups.list())[0].limit, 2);
});

Deno.test("POST returns a job as a line of JSON on request", async () => {
  await using hub = await Served.start();
  await hub.publishTo("g", '{"n":1.0}');
  const { headers, text } = await hub.ask("POST", "/g?format=ndjson");
  assert.equal(headers.get("content-type"), "application/x-ndjson; charset=utf-8");
  const { job, time, ...line } = JSON.parse(text);
  assert.match(job, /^[\w-]{32,}$/);
  assert.match(time, /Z$/);
  assert.deepEqual(line, {
    id: "1",
    topic: "image.new",
    payload: { n: 1 },
    headers: { "x-size": "5" },
    attempt: 1,
  });
  assert.match(text, /"n":1\.0/);
});

Deno.test("POST returns an event whose topic has an encoded newline", async () => {
  using directory = temporaryDirectory();
  Deno.mkdirSync(`${directory.path}/events`);
  Deno.writeTextFileSync(`${directory.path}/events/2026-12-01T08:00:00,000000000+00:00_a%0Ab`, "x");
  await using bus = new DirectoryBus(directory.path);
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  const response = await fetch(`${hub.url}/work/g`, { method: "POST" });
  assert.deepEqual([await response.text(), response.headers.get("ollie-topic")], ["x", "a%0Ab"]);
});

Deno.test("POST answers 204 if no job comes in time", async () => {
  await using hub = await Served.start();
  assert.equal((await hub.ask("POST", "/g?wait=1")).status, 204);
});

Deno.test("an HTTP client retries, fails, releases and extends a job", async () => {
  await using hub = await Served.start();
  await hub.publishTo("g", "x");
  const released = await hub.take();
  assert.equal((await hub.ask("POST", `/g/${released}/release`)).status, 204);
  const retried = await hub.take();
  assert.equal((await hub.ask("POST", `/g/${retried}/extend?lease=10m`)).status, 204);
  assert.equal((await hub.ask("POST", `/g/${retried}/retry?delay=1ms`, { body: "no disk\n" })).status, 204);
  const failed = await hub.ask("POST", "/g");
  assert.equal(failed.headers.get("ollie-attempt"), "2");
  await hub.ask("POST", `/g/${failed.headers.get("ollie-job")}/fail`, { body: "never" });
  const { status, text } = await hub.ask("GET", "/g?state=dead");
  const [{ state, failures, reason }] = JSON.parse(text);
  assert.deepEqual([status, state, failures, reason], [200, "dead", 2, "never"]);
});

Deno.test("an HTTP client logs output, and learns of a cancel when it logs or extends", async () => {
  await using hub = await Served.start();
  await hub.publishTo("g", "x");
  const job = await hub.take();
  assert.equal((await hub.ask("POST", `/g/${job}/log`, { body: "one\n" })).status, 204);
  assert.equal((await hub.ask("POST", "/g/cancel", { body: "1\n" })).text, '{"jobs":1}\n');
  await until("the cancel", async () => (await hub.ask("POST", `/g/${job}/extend`)).status === 410);
  const { status, text } = await hub.ask("POST", `/g/${job}/log`, { body: "two\n" });
  assert.deepEqual([status, text], [410, "the job was cancelled: stop it, then release it\n"]);
  assert.equal((await hub.ask("POST", `/g/${job}/release`)).status, 204);
  const { state, attempts } = JSON.parse((await hub.ask("GET", "/g/job?id=1")).text);
  assert.deepEqual([state, attempts[0].output], ["cancelled", "one\ntwo\n"]);
});

Deno.test("an HTTP client learns of a restart, and takes the job again", async () => {
  await using hub = await Served.start();
  await hub.publishTo("g", "x");
  const job = await hub.take();
  assert.equal((await hub.ask("POST", "/g/retry", { body: "1\n" })).text, '{"jobs":1}\n');
  await until("the stop", async () => (await hub.ask("POST", `/g/${job}/extend`)).status === 410);
  await hub.ask("POST", `/g/${job}/release`);
  assert.equal((await hub.ask("POST", `/g/${await hub.take()}/extend`)).status, 204);
});

Deno.test("the payload of a job is a download, whatever type its event declares", async () => {
  await using hub = await Served.start();
  await hub.publishTo("g");
  const { id } = await hub.bus.publish("image.new", "<script></script>", { headers: { "content-type": "text/html" } });
  await hub.take();
  const { headers, text } = await hub.ask("GET", `/g/payload?id=${id}`);
  assert.equal(text, "<script></script>");
  const names = ["content-type", "content-disposition", "x-content-type-options", "content-security-policy"];
  assert.deepEqual(
    names.map((name) => headers.get(name)),
    ["application/octet-stream", "attachment", "nosniff", "default-src 'none'; sandbox"],
  );
});

Deno.test("a search finds a job by the text of its failure", async () => {
  await using hub = await Served.start();
  await hub.publishTo("g", "cat", "dog");
  await using jobs = hub.bus.work("g");
  await (await next(jobs)).fail("exit status 1\nNo disk");
  const { text } = await hub.ask("GET", "/g?search=no+DISK+cat");
  assert.deepEqual(JSON.parse(text).map(({ preview }: { preview: string }) => preview), ["cat"]);
});

Deno.test("a search does not count the jobs that its client may not read towards its limit", async () => {
  await using hub = await Served.start({ tokens: await Tokens.parse("s3cret bob sub=image.old work=g\n") });
  await hub.publishTo("g", "cat");
  await hub.bus.publish("image.old", "cat");
  const { text } = await hub.ask("GET", "/g?search=cat&limit=1", { token: "s3cret" });
  assert.deepEqual(JSON.parse(text).map(({ topic }: { topic: string }) => topic), ["image.old"]);
});

Deno.test("a restricted client changes jobs by their ids without a list of the group's jobs", async () => {
  await using hub = await Served.start({ tokens: await Tokens.parse("image bob sub=image.> work=g\n") });
  await hub.publishTo("g", "dead", "waiting", "waiting");
  await using jobs = hub.bus.work("g");
  await (await next(jobs)).fail();
  using _ = replaceMethod(hub.bus.groups, "jobs", () => assert.fail("the hub has listed the jobs"));
  for (const [action, body] of [["retry", "1\n1"], ["cancel", "2\nunknown"], ["drop", "3\n4"]]) {
    assert.equal((await hub.ask("POST", `/g/${action}`, { token: "image", body })).text, '{"jobs":1}\n');
  }
});

Deno.test("a restricted client changes only the jobs that it names, also on a bus behind another hub", async () => {
  await using inner = await Served.start();
  await inner.publishTo("g", "named", "other");
  await using bus = new HubBus(inner.url);
  await using hub = await serveHub(bus, { port: 0, tokens: await Tokens.parse("image bob sub=image.> work=g") });
  const [, text] = await ask(`${hub.url}/work/g/drop`, { method: "POST", headers: bearer("image"), body: "1" });
  assert.equal(text, '{"jobs":1}\n');
});

Deno.test("a drop of all dead jobs leaves one that is retried meanwhile", async () => {
  await using hub = await Served.start();
  await hub.publishTo("g", "x");
  await hub.ask("POST", `/g/${await hub.take()}/fail`);
  const { groups } = hub.bus;
  const dead = await groups.jobs("g", ["dead"]);
  mock.method(groups, "jobs", () => groups.retry("g", [dead[0].id]).then(() => dead));
  assert.equal((await hub.ask("POST", "/g/drop", { body: "*" })).text, '{"jobs":0}\n');
});

Deno.test("a job that an HTTP client does not answer in time counts as failed, and goes to another worker", async () => {
  await using hub = await Served.start();
  await hub.publishTo("g", "x");
  const job = await hub.take("/g?lease=1ms");
  await until("the end of the lease", async () => (await hub.bus.groups.jobs("g"))[0].state === "retrying");
  const [{ failures, reason }] = await hub.bus.groups.jobs("g");
  assert.deepEqual([failures, reason], [1, "the worker did not answer within 0.001 s"]);
  const { status, text } = await hub.ask("DELETE", `/g/${job}`);
  assert.deepEqual([status, text], [
    404,
    "there is no such job lease: the job's outcome was already reported, or the lease has expired\n",
  ]);
  await using jobs = hub.bus.work("g");
  assert.equal((await next(jobs)).attempt, 2);
});

Deno.test("a token settles a job only for a client that may read its event", async () => {
  const tokens = await Tokens.parse("image bob sub=image.> work=*\ntext carol sub=text work=*\n");
  await using hub = await Served.start({ tokens });
  await hub.publishTo("g", "x");
  await hub.publishTo("other");
  const job = (await hub.ask("POST", "/g?filter=image.*", { token: "image" })).headers.get("ollie-job") ?? "";
  const lease = parseLeaseToken(job) ?? assert.fail();
  for (
    const [token, path] of [
      ["text", `/g/${job}`],
      ["text", `/g/${formatLeaseToken({ ...lease, topic: "text" })}`],
      ["image", `/g/${formatLeaseToken({ ...lease, secret: "guessed" })}`],
      ["image", `/other/${job}`],
      ["image", "/g/nonsense"],
    ]
  ) {
    assert.equal((await hub.ask("DELETE", path, { token })).status, 404, `${token} ${path}`);
  }
  assert.equal((await hub.ask("POST", `/g/${job}/done`, { token: "image" })).status, 204);
});

Deno.test("a client that stops waiting takes no job", async () => {
  await using hub = await Served.start();
  const leaving = new AbortController();
  const waiting = fetch(`${hub.url}/work/g`, { method: "POST", signal: leaving.signal });
  await until("the worker", async () => (await hub.bus.groups.list())[0]?.workers === 1);
  leaving.abort();
  await assert.rejects(waiting);
  await until("its end", async () => (await hub.ask("GET", "/g")).text === "[]\n");
  await using jobs = hub.bus.work("g");
  await jobs.ready;
  await hub.bus.publish("a", "x");
  assert.equal((await next(jobs)).text(), "x");
});

Deno.test("requests for the same list share it", async () => {
  await using bus = new MemoryBus();
  await using jobs = bus.work("g", "a");
  await jobs.ready;
  await bus.publish("a", "x");
  await using handler = await createHubHandler(bus, { anonymous: true });
  let lists = 0;
  const { groups } = bus;
  const [list, listJobs] = [groups.list.bind(groups), groups.jobs.bind(groups)];
  groups.list = () => (lists++, list());
  groups.jobs = (...request) => (lists++, listJobs(...request));
  const ask = (path: string) => handler(new Request(`http://localhost/work/${path}`));
  const responses = await Promise.all(["", "", "", "g", "g", "g"].map(ask));
  assert.equal(lists, 2);
  const lengths = await Promise.all(responses.map(async (response) => (await response.json()).length));
  assert.deepEqual(lengths, [1, 1, 1, 1, 1, 1]);
});

Deno.test("a slash after the name of a group does not change that name", async () => {
  await using bus = new MemoryBus();
  await using _mail = await awaitReady(bus.work("mail", "a"));
  await bus.publish("a", "x");
  await using handler = await createHubHandler(bus, { anonymous: true });
  const response = await handler(new Request("http://localhost/work/mail/"));
  assert.deepEqual([response.status, (await response.json()).length], [200, 1]);
});

Deno.test("requests that differ in their group, job or states do not share a result", async () => {
  await using bus = new MemoryBus();
  await using g = await awaitReady(bus.work("g", "a"));
  await using _h = await awaitReady(bus.work("h", "b"));
  const events = [await bus.publish("a", "1"), await bus.publish("a", "2"), await bus.publish("b", "3")];
  await (await next(g)).fail();
  await using handler = await createHubHandler(bus, { anonymous: true });
  const queries = ["", "?order=newest", "?state=dead", "?state=waiting", "/workers"];
  for (const { id } of events) {
    queries.push(...["job", "payload"].map((name) => `/${name}?id=${encodeURIComponent(id)}`));
  }
  const paths = ["g", "h"].flatMap((group) => queries.map((query) => group + query));
  const read = async (path: string) => await (await handler(new Request(`http://localhost/work/${path}`))).text();
  const expected = [];
  for (const path of paths) expected.push(await read(path));
  // With a slow lookup, the requests queue. The second round meets the payloads of the first.
  const findJob = bus.groups.job.bind(bus.groups);
  mock.method(bus.groups, "job", (group: string, id: string) => setImmediate().then(() => findJob(group, id)));
  const answers = await Promise.all(paths.map(async (path) => [await read(path), await read(path)]));
  assert.deepEqual(answers, expected.map((text) => [text, text]));
});

Deno.test("listing the groups of a server that is not a hub fails, and the error names the address", async () => {
  await using server = Deno.serve({ port: 0, hostname: "127.0.0.1", onListen() {} }, () => new Response("<html>"));
  await using bus = new HubBus(`ws://127.0.0.1:${server.addr.port}`);
  await assert.rejects(bus.groups.list(), /127\.0\.0\.1:\d+\/? has answered with a text that is not JSON/);
});

Deno.test("an operator retries and drops jobs by their ids", async () => {
  await using hub = await Served.start();
  await hub.publishTo("g", "1", "2", "3");
  for (let count = 0; count < 3; count++) await hub.ask("POST", `/g/${await hub.take()}/fail`);
  const jobs: { id: string }[] = JSON.parse((await hub.ask("GET", "/g?limit=2")).text);
  const all: unknown[] = JSON.parse((await hub.ask("GET", "/g")).text);
  assert.deepEqual(JSON.parse((await hub.ask("GET", "/g?limit=2&order=newest")).text), all.toReversed().slice(0, 2));
  assert.equal(jobs.length, 2);
  assert.equal((await hub.ask("POST", "/g/retry", { body: `${jobs[0].id}\n${jobs[1].id}\n` })).text, '{"jobs":2}\n');
  assert.equal((await hub.ask("POST", "/g/drop?state=dead", { body: jobs[0].id })).text, '{"jobs":0}\n');
  const empty = await hub.ask("POST", "/g/drop");
  assert.equal(empty.status, 400);
  assert.match(empty.text, /^no job to drop: send the ids/);
  assert.equal((await hub.ask("POST", "/g/drop", { body: "*" })).text, '{"jobs":1}\n');
  const [{ name, jobs: counts }] = JSON.parse((await hub.ask("GET", "")).text);
  assert.deepEqual([name, counts], ["g", { waiting: 2, running: 0, retrying: 0, dead: 0 }]);
  assert.equal((await hub.ask("DELETE", "/g")).status, 204);
  assert.equal((await hub.ask("GET", "")).text, "[]\n");
});

Deno.test("an HTTP worker widens its group, and leases only the jobs of its own filter", async () => {
  await using hub = await Served.start();
  await hub.publishTo("g");
  const waiting = hub.ask("POST", "/g?filter=b");
  await until("the new filter", async () => (await hub.bus.groups.list())[0].filters.includes("b"));
  for (const topic of ["image.new", "b"]) await hub.bus.publish(topic, `of ${topic}`);
  assert.equal((await waiting).text, "of b");
  await assert.rejects(hub.bus.groups.removeFilter("g", "b"), /still uses the filter/);
});

Deno.test("a wrong request for a group is answered with the reason", async () => {
  await using hub = await Served.start();
  await hub.publishTo("g");
  for (
    const [method, path, status, reason] of [
      ["GET", "/a%20b", 400, /is not the name of a work group/],
      ["GET", "/none", 409, /there is no work group "none" on this bus/],
      ["POST", "/g?order=id&limit-per-id=2", 409, /with a limit per id/],
      ["POST", "/g/remove-filter?filter=b", 409, /the group has image/],
      ["POST", "/g/remove-filter?filter=a..b", 400, /has an empty segment/],
      ["POST", "/g?lease=2d", 400, /lease= takes a time such as 60s, at most 24h, not "2d"/],
      ["POST", "/g?wait=0", 400, /wait= takes a number of seconds from 1 to 300/],
      ["POST", "/g?topic=a", 400, /unknown parameter "topic"; use filter=/],
      ["GET", "/g?state=old", 400, /state= takes waiting, running, retrying, dead/],
      ["POST", "/g?group-limit=0", 400, /group-limit= takes a whole number from 1, or none, not "0"/],
      ["GET", "/g/job", 400, /add \?id=ID/],
      ["GET", "/none/job?id=1", 409, /there is no work group "none"/],
      ["POST", "/g/cancel", 400, /no job to cancel: send the ids of jobs, one a line$/m],
      ["PUT", "/g", 405, /this path takes GET or POST or DELETE, not PUT/],
      ["POST", "/g/x/ack", 404, /its answers are done, retry, fail, release, extend/],
      ["GET", "/g/x/y/z", 404, /a job is \/work\/GROUP\/JOB/],
    ] as const
  ) {
    const answer = await hub.ask(method, path);
    assert.equal(answer.status, status, `${method} ${path}: ${answer.text}`);
    assert.match(answer.text, reason);
  }
});

Deno.test("a client over HTTP loses its job at once when its token no longer allows it", async () => {
  await using bus = new MemoryBus();
  const tokensWith = (line: string) => Tokens.parse(`s3cret alice all\n${line}\n`);
  await using hub = await serveHub(bus, {
    port: 0,
    dashboard: false,
    tokens: await tokensWith("l1mited bob sub=a work=g"),
  });
  const ask = async (method: string, path: string, token: string) => {
    const response = await fetch(`${hub.url}/work/g${path}`, { method, headers: { authorization: `Bearer ${token}` } });
    await response.text();
    return response;
  };
  {
    await using jobs = bus.work("g", "a");
    await jobs.ready;
  }
  await bus.publish("a", "x");
  for (const changed of ["", "l1mited bob sub=a", "l1mited bob sub=b work=g"]) {
    const taken = await ask("POST", "?filter=a&lease=1h", "l1mited");
    await hub.changeTokens(await tokensWith("l1mited bob sub=a sub=b work=g"));
    assert.equal((await ask("POST", `/${taken.headers.get("ollie-job")}/extend`, "l1mited")).status, 204);
    await hub.changeTokens(await tokensWith(changed));
    const other = await ask("POST", "?filter=a", "s3cret");
    assert.deepEqual([other.status, other.headers.get("ollie-attempt")], [200, "1"], changed);
    await hub.changeTokens(await tokensWith("l1mited bob sub=a work=g"));
    assert.equal((await ask("POST", `/${other.headers.get("ollie-job")}/release`, "s3cret")).status, 204);
  }
});

Deno.test("a client over HTTP keeps its job while its token cannot be checked", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, tokens: await Tokens.parse("s3cret alice all"), log() {} });
  await using _jobs = await awaitReady(bus.work("g", "a"));
  await bus.publish("a", "x");
  assert.deepEqual(await ask(`${hub.url}/work/g`, { method: "POST", headers: bearer("s3cret") }), [200, "x"]);
  const settle = mock.method(bus.groups, "settle");
  await hub.changeTokens({ authenticate: () => Promise.reject(new Error("the database is down")) });
  assert.equal(settle.mock.callCount(), 0);
});

Deno.test("a request names a hundred thousand jobs at most", async () => {
  await using hub = await Served.start();
  await hub.publishTo("g", "x");
  assert.equal((await hub.ask("POST", "/g/drop", { body: "x\n".repeat(100_000) })).status, 200);
  assert.equal((await hub.ask("POST", "/g/drop", { body: "x\n".repeat(100_001) })).status, 413);
});

Deno.test("the metrics count the jobs of each group", async () => {
  await using hub = await Served.start();
  await hub.publishTo("g", "1", "2", "3", "4", "5");
  await hub.ask("DELETE", `/g/${await hub.take()}`);
  await hub.ask("POST", `/g/${await hub.take()}/fail`);
  await hub.ask("POST", `/g/${await hub.take()}/retry?delay=1h`);
  await hub.take();
  const text = await (await fetch(`${hub.url}/metrics`)).text();
  const found = Array.from(
    text.matchAll(/^ollie_group_(\w+)\{group="g"\} (\S+)$/gm),
    ([, name, value]) => [name, value],
  );
  const { oldest_seconds: age, workers: _, ...counts } = Object.fromEntries(found);
  const open = { waiting: "1", running: "1", retrying: "1", dead: "1" };
  assert.deepEqual(counts, { ...open, done_total: "1", expired_total: "0", paused: "0" });
  assert(Number(age) > 0 && Number(age) < 300, `the oldest is ${age} s old`);
  assert.match(text, /^# TYPE ollie_group_done_total counter$/m);
});

Deno.test("the body of /done is the job's result, or is refused", async () => {
  await using hub = await Served.start();
  await hub.publishTo("g", "a", "b", "c");
  const done = async (body: string, job?: string) =>
    (await hub.ask("POST", `/g/${job ?? await hub.take()}/done`, { body })).status;
  assert.deepEqual([await done('{"n": 12345678901234567890}'), await done("all passed")], [204, 204]);
  const job = await hub.take();
  assert.deepEqual([await done("x".repeat(70_000), job), await done("", job)], [413, 204]);
  await using client = new HubBus(hub.url);
  const jobs = await client.groups.jobs("g", ["done"]);
  const results = await Promise.all(jobs.map(async ({ id }) => (await client.groups.job("g", id))?.result));
  assert.equal(JSON.stringify(results), '[{"n":12345678901234567890},"all passed",null]');
});
