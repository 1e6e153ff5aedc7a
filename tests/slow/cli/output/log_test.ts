/** `--log json`: the log of a server as JSON. */
import assert from "node:assert/strict";
import { Spoke } from "../../../../lib/spoke/mod.ts";
import { needsLinux } from "../../../support/linux.ts";
import { end, OLLIE, ollie, Running, shell, succeed } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/** Reads the next message, which is one line. */
async function next(server: Running): Promise<Record<string, unknown>> {
  const line = await server.stderr.next();
  assert(line !== undefined, "the server has ended");
  const { time, ...entry } = JSON.parse(line);
  assert(Math.abs(Date.now() - Date.parse(time)) < 3_600_000);
  return entry;
}

Deno.test("ollie hub --log json writes each message as an object with what it is about", async () => {
  await using hub = new Running([...OLLIE, "hub", "-v", "--log", "json", "--listen", "127.0.0.1:0"]);
  assert.equal((await next(hub)).bus, "mem:");
  const { address, message } = await next(hub);
  assert.equal(message, `listening on ${address} (transport deno)`);
  const spoke = new Spoke(`${address}`.replace("http", "ws"));
  assert.deepEqual(await next(hub), {
    level: "info",
    program: "ollie hub",
    message: "connection 1 has come",
    connection: 1,
  });
  await spoke.close();
  assert.equal((await next(hub)).message, "connection 1 has gone");
});

Deno.test("the log has no line of Deno after a handler has watched its request", async () => {
  using directory = temporaryDirectory();
  await using hub = new Running([...OLLIE, "hub", "--json", "--listen", "0", directory.path]);
  await next(hub);
  const { address } = await next(hub);
  assert.deepEqual((await (await fetch(`${address}/history/color`)).json()).events, []);
  assert.deepEqual(await end(hub), []);
});

for (const protocol of ["MQTT", "ntfy"]) {
  const option = `--${protocol.toLowerCase()}`;
  Deno.test(`ollie hub ${option} --log json reports the address, or that it is in use, as an object`, async () => {
    const args = ["hub", "--log", "json", "--listen", "0", option];
    await using hub = new Running([...OLLIE, ...args, "0"]);
    assert.deepEqual([(await next(hub)).bus, (await next(hub)).protocol], ["mem:", "hub"]);
    const { address, message } = await next(hub);
    assert.equal(message, `listening on ${address} (${protocol})`);
    // The worker of the other hub reports that it cannot listen there.
    const refused = JSON.parse((await ollie([...args, new URL(`${address}`).host])).stderr);
    assert.deepEqual([refused.level, refused.program], ["error", "ollie hub"]);
    assert.match(refused.message, /^cannot listen at /);
  });
}

Deno.test("a server that cannot start reports that in the format of --log, too", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/file`;
  Deno.writeTextFileSync(path, "");
  const args = ["serve9p", "--log", "json", "--listen", "tcp:127.0.0.1:0", path];
  const { code, stderr } = await ollie(args);
  assert.equal(code, 1);
  const { level, program, message } = JSON.parse(stderr);
  assert.deepEqual([level, program], ["error", "ollie serve9p"]);
  assert.match(message, /^cannot make the bus /);
});

for (const [subcommand, listen] of [["hub", "0"], ["serve9p", "tcp:127.0.0.1:0"]]) {
  const name = `ollie ${subcommand} --log json writes a warning of its bus as an object`;
  Deno.test(needsLinux("prlimit", name), async () => {
    using directory = temporaryDirectory();
    const bus = `sqlite:${directory.path}/bus.db`;
    await succeed("pub", "--cron", "* * * * * *", "--tz", "UTC", "--key", "k", "-d", "x", bus, "t");
    const args = [subcommand, "--log", "json", "--listen", listen, bus];
    await using server = new Running(["sh", "-c", `trap '' XFSZ; exec "$@"`, "sh", ...OLLIE, ...args]);
    while ((await next(server)).address === undefined);
    // A limit on the size of files stands for a full disk.
    assert.equal((await shell(`prlimit --pid ${server.pid} --fsize=1:`)).code, 0);
    let entry;
    do entry = await next(server); while (!`${entry.message}`.startsWith("delayed events wait: "));
    assert.deepEqual([entry.level, entry.program], ["warning", `ollie ${subcommand}`]);
  });
}
