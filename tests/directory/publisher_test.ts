/** A publisher replaces no event of another one, even if a clock is wrong. */
import assert from "node:assert/strict";
import { DirectoryPublisher } from "../../lib/backends/directory/publish/publisher.ts";
import { temporaryDirectory } from "../temporary.ts";
import { namesIn } from "./bus_files.ts";

const MOMENT = 1_777_777_777_000_000_000n;

/** Runs a program as a user with the right to use all files. The system call `access` ignores this right, and fails. */
const AS_CAPABLE_USER = [
  "setpriv",
  ...["--reuid=65534", "--clear-groups", "--inh-caps=+dac_override", "--ambient-caps=+dac_override"],
];

/** Returns a clock that advances by a nanosecond with each call. */
function clockFrom(moment: bigint): () => bigint {
  return () => moment++;
}

/** Whether this process may start another one as {@linkcode AS_CAPABLE_USER}. */
function maySetCapabilities(): boolean {
  try {
    const [program, ...args] = AS_CAPABLE_USER;
    return new Deno.Command(program, { args: [...args, "true"], stderr: "null" }).outputSync().success;
  } catch {
    return false;
  }
}

Deno.test("a publisher whose clock is behind replaces no event of another one", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using ahead = new DirectoryPublisher(path, clockFrom(MOMENT + 1000n));
  await using behind = new DirectoryPublisher(path, clockFrom(MOMENT));
  const texts: string[] = [];
  const publish = async (publisher: DirectoryPublisher, text: string) => {
    texts.push(text);
    await publisher.publish("n", text);
  };
  for (let i = 0; i < 500; i++) await publish(ahead, `ahead ${i}`);
  // The names after the first thousand are taken.
  for (let i = 0; i < 1500; i++) await publish(behind, `behind ${i}`);
  const stored = namesIn(path).map((name) => Deno.readTextFileSync(`${path}/events/${name}`));
  assert.deepEqual(stored.sort(), texts.sort());
});

Deno.test({
  name: "a publisher replaces no event if the system's check for files fails",
  ignore: !maySetCapabilities(),
  fn: async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    await using other = new DirectoryPublisher(path, clockFrom(MOMENT + 1000n));
    const { id } = await other.publish("n", "theirs");
    Deno.chmodSync(`${path}/events`, 0o700);
    const program = `
      import { DirectoryPublisher } from ${
      JSON.stringify(import.meta.resolve("../../lib/backends/directory/publish/publisher.ts"))
    };
      let now = ${MOMENT}n;
      await using publisher = new DirectoryPublisher(${JSON.stringify(path)}, () => now++);
      for (let i = 0; i < 1001; i++) await publisher.publish("n", "mine");`;
    Deno.writeTextFileSync(`${path}/program.ts`, program);
    const [setpriv, ...args] = AS_CAPABLE_USER;
    const run = [Deno.execPath(), "run", "--no-check", "--allow-read", "--allow-write", `${path}/program.ts`];
    const { success, stderr } = await new Deno.Command(setpriv, { args: [...args, ...run] }).output();
    assert(success, new TextDecoder().decode(stderr));
    assert.equal(Deno.readTextFileSync(`${path}/events/${id}`), "theirs");
    assert.equal(namesIn(path).length, 1002);
  },
});
