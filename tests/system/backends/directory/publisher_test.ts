/** A publisher with fewer capabilities. */
import assert from "node:assert/strict";
import { DirectoryPublisher } from "../../../../lib/backends/directory/publish/publisher.ts";
import { clockFrom, listNames, MOMENT } from "../../../backends/directory/bus_files.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/** Runs a program as a user with the right to use all files. The system call `access` ignores this right, and fails. */
const AS_CAPABLE_USER = [
  "setpriv",
  ...["--reuid=65534", "--clear-groups", "--inh-caps=+dac_override", "--ambient-caps=+dac_override"],
];

const PUBLISHER_MODULE = import.meta.resolve("../../../../lib/backends/directory/publish/publisher.ts");

Deno.test("a publisher replaces no event if the system's check for files fails", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using other = new DirectoryPublisher(path, { clock: clockFrom(MOMENT + 1000n) });
  const { id } = await other.publish("n", "theirs");
  Deno.chmodSync(`${path}/events`, 0o700);
  const program = `
      import { DirectoryPublisher } from "${PUBLISHER_MODULE}";
      let now = ${MOMENT}n;
      await using publisher = new DirectoryPublisher(${JSON.stringify(path)}, { clock: () => now++ });
      for (let i = 0; i < 1001; i++) await publisher.publish("n", "mine");`;
  Deno.writeTextFileSync(`${path}/program.ts`, program);
  const [setpriv, ...args] = AS_CAPABLE_USER;
  const run = [Deno.execPath(), "run", "--no-check", "--allow-read", "--allow-write", `${path}/program.ts`];
  const { success, stderr } = await new Deno.Command(setpriv, { args: [...args, ...run] }).output();
  assert(success, new TextDecoder().decode(stderr));
  assert.equal(Deno.readTextFileSync(`${path}/events/${id}`), "theirs");
  assert.equal(listNames(path).length, 1002);
});
