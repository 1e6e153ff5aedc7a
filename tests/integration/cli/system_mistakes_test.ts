/** The mistakes of a new user that need other programs, or root. `tests/slow/cli/mistakes_test.ts` has the others. */
import assert from "node:assert/strict";
import { ollie, OLLIE_IN_SHELL, Running, shell } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { TestRedis } from "../backends/redis/redis_server.ts";

Deno.test("pub and link say once that a bus keeps no events, and how to keep them", async () => {
  using directory = temporaryDirectory();
  await using redis = await TestRedis.start();
  const bus = redis.url("0");
  const warning = "keeps no events, since it has only channels; name a stream, as in redis://HOST:PORT/KEY";
  const { code, stderr } = await ollie(["pub", "--lines", bus, "n"], { stdin: "1\n2\n" });
  assert.deepEqual([code, stderr], [0, `ollie pub: published, but ${bus} ${warning}\n`]);
  await using link = await Running.link(directory.path, bus);
  assert.equal(await link.stderr.next(), `ollie link: ${bus} ${warning}`);
  assert.equal((await ollie(["pub", "-d", "1", redis.url("a"), "n"])).stderr, "");
});

Deno.test("with TZ=:/etc/localtime in Berlin, pub and a hub read a local time as date does", async () => {
  using directory = temporaryDirectory();
  const script = `set -e
    mount -t tmpfs etc /etc && ln -s /usr/share/zoneinfo/Europe/Berlin /etc/localtime
    date -u -d "@$(date -d 2099-07-01T12:00 +%s)" +%FT%T
    "$@" pub -d x --at 2099-07-01T12:00 ./a t
    exec 3< <("$@" hub --listen 0 a 2>&1 & echo $! > pid; wait)
    hub=$(grep -o -m 1 'http://[0-9.:]*' <&3)
    curl -sS -o /dev/null -d x "$hub/pub/t?due=2099-07-01T12:00"
    kill "$(cat pid)"
    "$@" later a | cut -d . -f 1`;
  const { stdout, stderr } = await shell(`unshare --mount bash -c "$SCRIPT" - ${OLLIE_IN_SHELL}`, {
    cwd: directory.path,
    env: { TZ: ":/etc/localtime", SCRIPT: script },
  });
  assert.equal(stdout, "2099-07-01T10:00:00\n".repeat(3), stderr);
});
