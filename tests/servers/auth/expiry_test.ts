/** A client whose `Access` expires may log in again, since the application may have extended its session. */
import assert from "node:assert/strict";
import { MemoryBus } from "../../../lib/backends/mod.ts";
import { Access, serveHub } from "../../../lib/servers/hub/mod.ts";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { until } from "../../support/deadline.ts";
import { replaceMethod } from "../../support/replace.ts";
import { EventStream } from "../hub/event_stream.ts";

const AUTHORIZATION = { authorization: "Bearer a" };

/** Serves a hub with one session. The clock stands still until the test lets that session's first `Access` expire. */
async function serveSession() {
  const cleanup = new AsyncDisposableStack();
  let now = Date.now();
  cleanup.use(replaceMethod(Date, "now", () => now));
  const session = { endsAt: now + 50, logins: 0 };
  const authenticate = () => (session.logins++, Promise.resolve(Access.full({ expires: session.endsAt })));
  const bus = cleanup.use(new MemoryBus());
  const { url } = cleanup.use(await serveHub(bus, { port: 0, tokens: { authenticate }, log() {} }));
  return Object.assign(cleanup, { bus, url, session, expire: () => void (now += 50) });
}

for (const isExtended of [true, false]) {
  Deno.test(`a Spoke ${isExtended ? "continues if its session was extended" : "stops if its session has ended"}`, async () => {
    await using served = await serveSession();
    await using spoke = new Spoke(served.url.replace("http", "ws"), { token: "a" });
    await spoke.publish("chat", "before");
    if (isExtended) served.session.endsAt = Infinity;
    served.expire();
    await until("another login", () => served.session.logins > 1);
    const published = spoke.publish("chat", "after");
    await (isExtended ? published : assert.rejects(published, { code: "forbidden" }));
  });
}

Deno.test("a worker over HTTP keeps its job if its session was extended", async () => {
  await using served = await serveSession();
  await served.use(served.bus.work("mail", "mail")).ready;
  await served.bus.publish("mail", "x");
  const job = await fetch(`${served.url}/work/mail?filter=mail`, { method: "POST", headers: AUTHORIZATION });
  await job.text();
  served.expire();
  // A stream that expires later shows when the first expiry has been handled.
  served.session.endsAt += 50;
  await using stream = await EventStream.open(`${served.url}/sub/news`, AUTHORIZATION);
  served.session.endsAt = Infinity;
  served.expire();
  assert.equal(JSON.parse((await stream.event()).data).code, "unavailable");
  const location = `${served.url}/work/mail/${job.headers.get("ollie-job")}`;
  assert.equal((await fetch(location, { method: "DELETE", headers: AUTHORIZATION })).status, 204);
});
