/** The default address of `ollie 9p`, in a mount namespace. */
import assert from "node:assert/strict";
import { OLLIE_IN_SHELL, shell } from "../../support/ollie.ts";

Deno.test("ollie 9p uses unix:/run/ollie by default, and names a remedy if no server listens there", async () => {
  // The script has a /run of its own. A BUS that is not a 9P server does not count.
  const SCRIPT = `mount -t tmpfs tmpfs /run
    export OLLIE_BUS=/run/bus
    "$@" 9p read topics/color 2>&1; echo $?
    "$@" pub -d red /run/bus color
    coproc server { exec "$@" serve9p --listen unix:/run/ollie 2>&1; }
    read -r _ <&"\${server[0]}"
    "$@" 9p read topics/color
    kill $server_PID; wait`;
  const { stdout, stderr } = await shell(`unshare --mount bash -c "$SCRIPT" - ${OLLIE_IN_SHELL}`, { env: { SCRIPT } });
  assert.equal(
    stderr + stdout,
    "ollie 9p: cannot connect to unix:/run/ollie: no such file or directory; no server listens at this default " +
      "address, so start ollie serve9p --listen unix:/run/ollie, or name another server with --address or OLLIE_9P\n" +
      "1\nred",
  );
});
