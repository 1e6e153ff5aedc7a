/** The jobs of servers on a directory, and of a hub in front of such a server. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../../lib/backends/mod.ts";
import { HubProcess } from "../../../../servers/hub/hub_process.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";
import { testServedJobs } from "./served_jobs.ts";

for (const kind of ["a directory", "a hub"]) {
  testServedJobs(kind, async () => {
    await using stack = new AsyncDisposableStack();
    const { path } = stack.use(temporaryDirectory());
    const bus = stack.use(new DirectoryBus(path));
    const address = kind === "a hub" ? stack.use(await HubProcess.start(path)).url.replace("http", "ws") : path;
    return Object.assign(stack.move(), { bus, args: [address] });
  });
}

Deno.test("a restarted hub refuses a lease when its client may not read the event any more", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(`${path}/bus`);
  await bus.publish("a", "x");
  const request = async (permissions: string, method: string, query: string) => {
    Deno.writeTextFileSync(`${path}/tokens`, `s3cret bob ${permissions}\n`, { mode: 0o600 });
    await using hub = await HubProcess.start("--tokens", `${path}/tokens`, `${path}/bus`);
    const response = await fetch(`${hub.url}/work/g${query}`, { method, headers: { authorization: "Bearer s3cret" } });
    await response.text();
    return response;
  };
  const job = (await request("work=g sub=a", "POST", "?filter=a&lease=10m")).headers.get("ollie-job");
  assert.equal((await request("work=g sub=b", "DELETE", `/${job}`)).status, 404);
  assert.equal((await request("work=h sub=a", "DELETE", `/${job}`)).status, 403);
  assert.equal((await request("work=g sub=a", "DELETE", `/${job}`)).status, 204);
});
