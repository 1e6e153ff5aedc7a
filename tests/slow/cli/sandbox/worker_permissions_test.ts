/**
 * The permissions of a server's worker: they suffice for each BUS and address, and an error names the reason if they
 * cannot be granted.
 */
import assert from "node:assert/strict";
import { relative } from "node:path";
import { ollie, Running, startListening, startServer } from "../../../support/ollie.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";

/** File names with all characters that are special in a URL, a shell or a list of permissions. */
const NAMES = ["~", "space comma,per%63ent ümlaut colon:[1]*"];

Deno.test("a server accepts any name for its bus and its socket, also a relative one", async () => {
  using directory = temporaryDirectory();
  for (const root of [directory.path, relative(Deno.cwd(), directory.path)]) {
    for (const name of NAMES) {
      const { running, address } = await startServer("--listen", `unix:${root}/${name}`, `${root}/${name}.bus`);
      await using _server = running;
      await using sub = await Running.sub("-f", "text", address);
      const { running: hub, address: url } = await startListening("hub", ["--listen", "0", address]);
      await using _hub = hub;
      const { stderr } = await ollie(["pub", "-d", "red", url.replace("http", "ws"), "color"]);
      assert.equal(stderr, "");
      assert.equal(await sub.stdout.next(), "color red");
      running.signal("SIGTERM");
      assert.equal((await running.status).code, 0);
      assert(!exists(`${root}/${name}`));
    }
  }
});

Deno.test("a server reports a host name that cannot exist", async () => {
  for (const host of ["*", "a b", "x,y"]) {
    for (
      const args of [
        ["hub", "--anonymous", "--listen", `${host}:0`],
        ["serve9p", "--anonymous", "--listen", `tcp:${host}:0`],
        ["hub", "--listen", "0", `tcp:${host}:1`],
      ]
    ) {
      const { code, stderr } = await ollie(args);
      assert.equal(code, 1);
      assert.equal(
        stderr,
        `ollie ${args[0]}: cannot start the server: invalid host '${host}': invalid char found in FQDN\n`,
      );
    }
  }
});
