/** A worker that has only `curl`. */
import assert from "node:assert/strict";
import { Served } from "../../servers/hub/routes/served_jobs.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("the loop of the documentation handles each job with curl", async () => {
  await using hub = await Served.start();
  await hub.publishTo("resize", "1", "2", "3");
  const docs = await Deno.readTextFile(new URL("../../../docs/http.md", import.meta.url));
  const [, loop] = /```sh separate\n(group=[^]*?)```/.exec(docs) ?? [];
  assert(loop !== undefined, "docs/http.md has no such loop");
  using directory = temporaryDirectory();
  Deno.writeTextFileSync(`${directory.path}/resize.sh`, "#!/bin/sh\ncat >> handled\necho >> handled\n", {
    mode: 0o755,
  });
  const script = loop.replace("http://127.0.0.1:8080", hub.url).replace("wait=30", "wait=1").replace(
    "continue",
    "break",
  );
  const { stderr } = await new Deno.Command("sh", {
    args: ["-c", script],
    cwd: directory.path,
  }).output();
  assert.equal(Deno.readTextFileSync(`${directory.path}/handled`), "1\n2\n3\n", new TextDecoder().decode(stderr));
  assert.equal((await hub.bus.groups.list())[0].done, 3);
});
