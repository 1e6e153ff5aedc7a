/** Expiry from the command line. */
import assert from "node:assert/strict";
import { sleep } from "../../../lib/platform/async/timers.ts";
import { end, ollie, startListening, succeed } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

for (const [name, scheme] of [["a directory", ""], ["a SQLite bus", "sqlite:"]]) {
  Deno.test(`prune and a hub without limits remove the expired events of ${name}`, async () => {
    using directory = temporaryDirectory();
    const bus = `${scheme}${directory.path}/bus`;
    await succeed("pub", "--ttl", "1h", "-d", "1", bus, "stays");
    await succeed("pub", "--ttl", "1ms", "-d", "1", bus, "gone");
    assert.equal(await succeed("prune", bus), "removed 1 event (287 bytes)\n");
    await ollie(["pub", "--json", bus], { stdin: '{"topic":"gone","payload":1,"ttl":"1ms"}' });
    await ollie(["request", "-W", "1s", "-d", "1", bus, "gone.request"]);
    const countExpired = async () => parseInt((await succeed("prune", "--dry-run", bus)).replace(/^\D+/, ""));
    assert.equal(await countExpired(), 2);
    assert.doesNotMatch(await succeed("topics", bus), /gone/);
    await using hub = (await startListening("hub", ["--listen", "127.0.0.1:0", bus])).running;
    for (let checks = 0; await countExpired() > 0; await sleep(2000)) assert(++checks < 60);
    assert.match(await succeed("topics", bus), /stays/);
    await end(hub);
  });
}
