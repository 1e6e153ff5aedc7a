/** `$OLLIE_BUS`, the bus of command lines without a BUS. */
import assert from "node:assert/strict";
import { ollie, shell } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

Deno.test("subcommands use the BUS operand, then $OLLIE_BUS, then the current directory", async () => {
  using directory = temporaryDirectory();
  const cwd = directory.path;
  const options = { cwd, env: { OLLIE_BUS: `${cwd}/default` } };
  await ollie(["pub", "-d", "red"], options);
  await ollie(["pub", "-d", "green", "./other"], options);
  await ollie(["pub", "-d", "blue", "."], { cwd });
  assert.equal((await ollie(["sub"], options)).stdout, "red");
  assert.equal((await ollie(["sub", "other"], options)).stdout, "green");
  assert.equal((await ollie(["sub"], { cwd })).stdout, "blue");
  assert.equal((await ollie(["sub"], { cwd, env: { OLLIE_BUS: "" } })).stdout, "blue");
});

Deno.test("pub --topic publishes on the default bus", async () => {
  using directory = temporaryDirectory();
  const options = { cwd: directory.path, env: { OLLIE_BUS: `${directory.path}/default` } };
  await ollie(["pub", "-d", "red", "-t", "color"], options);
  assert.equal((await ollie(["sub", "-f", "text"], options)).stdout, "color red\n");
});

Deno.test("a hub does not serve itself when $OLLIE_BUS is its own address", async () => {
  const { code, stderr } = await ollie(["hub"], { env: { OLLIE_BUS: "ws://localhost:8080" } });
  assert.equal(code, 2);
  assert.match(
    stderr,
    /^ollie hub: cannot serve ws:\/\/localhost:8080 at its own address: name another bus/,
  );
});

Deno.test("prune, later cancel and work take their bus from $OLLIE_BUS", async () => {
  using directory = temporaryDirectory();
  const script = `set -e
    ollie pub -d red -t color
    ollie pub -d blue -t color
    ollie pub --in 1h30m --key tea -d ready -t reminder
    ollie pub --at 18:00 --key user:42 -d ready -t reminder
    ollie later cancel tea
    ollie later cancel user:42
    ollie later
    ollie prune --keep 1 >&2
    ollie work -g paint --rate 10/1m30s --drain -- cat`;
  const { code, stdout, stderr } = await shell(script, { env: { OLLIE_BUS: `${directory.path}/bus` } });
  assert.deepEqual([code, stdout], [0, "blue"], stderr);
});

Deno.test("prune does not take the current directory, which may only look like a bus", async () => {
  using directory = temporaryDirectory();
  const script = "mkdir events tmp; touch -d 2020-01-01 tmp/notes; ollie prune; echo $? tmp/*";
  assert.equal((await shell(script, { cwd: directory.path })).stdout, "2 tmp/notes\n");
});
