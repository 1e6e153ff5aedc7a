/** The path `/access` of a hub. */
import assert from "node:assert/strict";
import { SqliteBus } from "../../../../lib/backends/mod.ts";
import { serveHub, Tokens } from "../../../../lib/servers/hub/mod.ts";
import { reply } from "../../../../mod.ts";
import { take } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { ask, bearer } from "../../auth/access_requests.ts";

Deno.test("an HTTP client gets an answer in the inbox that /access names", async () => {
  using directory = temporaryDirectory();
  await using bus = new SqliteBus(`${directory.path}/bus`, { sync: false });
  await using hub = await serveHub(bus, { port: 0, tokens: await Tokens.parse("s3cret ann pub=double") });
  const get = (path: string) => ask(`${hub.url}${path}`, { headers: bearer("s3cret") });
  const { inbox } = JSON.parse((await get("/access"))[1]);
  const headers = { ...bearer("s3cret"), "ollie-header-reply-to": `${inbox}1` };
  assert.equal((await ask(`${hub.url}/pub/double`, { method: "POST", headers, body: "21" }))[0], 200);
  await using requests = bus.subscribe("double", { from: "start" });
  await reply(bus, (await take(requests, 1))[0], "42");
  assert.deepEqual(await get(`/last/${inbox}1`), [200, "42"]);
});
