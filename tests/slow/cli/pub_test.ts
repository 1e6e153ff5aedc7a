/** `ollie pub` in a terminal. */
import assert from "node:assert/strict";
import { readEvents } from "../../backends/directory/bus_files.ts";
import { OLLIE_IN_SHELL, shell } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("ollie pub explains how to end the input on a terminal, and only there", async () => {
  using directory = temporaryDirectory();
  const bus = directory.path;
  const typed = await shell(`printf 'red\\n\\004' | script -qec "${OLLIE_IN_SHELL} pub ${bus} color" /dev/null`);
  assert.match(typed.stdout, /ollie pub: reading standard input, until Ctrl-D/);
  assert.deepEqual(readEvents(bus), [{ topic: "color", payload: "red\n" }]);
  const given = await shell(`script -qec "${OLLIE_IN_SHELL} pub -d blue ${bus} color" /dev/null`);
  assert.equal(given.stdout, "");
});
