/** The identity of a bus, which does not depend on its address, and the buses that an event has been on. */
import assert from "node:assert/strict";
import { DirectoryBus, MemoryBus } from "../../../lib/backends/mod.ts";
import { generateIdentity } from "../../../lib/core/bus/identity.ts";
import { BusError } from "../../../mod.ts";
import { exists, temporaryDirectory } from "../../support/temporary.ts";
import { checkVia } from "./via.ts";

Deno.test("each mem: bus has an identity of its own, and a directory keeps its identity", async () => {
  using directory = temporaryDirectory();
  const memory = new MemoryBus();
  const path = `${directory.path}/a`;
  const identities = [
    await memory.identity(),
    await new MemoryBus().identity(),
    await new DirectoryBus(path).identity(),
  ];
  assert.equal(new Set(identities).size, 3);
  assert.equal(await memory.identity(), identities[0]);
  assert.equal(await new DirectoryBus(path).identity(), identities[2]);
  assert.equal(Deno.readTextFileSync(`${path}/id`), `${identities[2]}\n`);
  assert.deepEqual(Array.from(Deno.readDirSync(path), ({ name }) => name), ["id"]);
  // The identity moves with the directory.
  Deno.renameSync(path, `${directory.path}/b`);
  assert.equal(await new DirectoryBus(`${directory.path}/b`).identity(), identities[2]);
});

Deno.test("concurrent callers receive the same new identity", async () => {
  using directory = temporaryDirectory();
  const program = `
    import { DirectoryBus } from "${import.meta.resolve("../../../lib/backends/directory/directory_bus.ts")}";
    await Deno.stdin.read(new Uint8Array(1));
    console.log(await new DirectoryBus(Deno.args[0]).identity());`;
  const file = `${directory.path}/program.ts`;
  Deno.writeTextFileSync(file, program);
  const children = Array.from({ length: 4 }, () =>
    new Deno.Command(Deno.execPath(), {
      args: ["run", "--quiet", "--no-check", "-A", file, `${directory.path}/bus`],
      stdin: "piped",
      stdout: "piped",
    }).spawn());
  for (const { stdin } of children) await stdin.close();
  const told = await Promise.all(
    children.map(async (child) => new TextDecoder().decode((await child.output()).stdout)),
  );
  assert.match(told[0], /^[0-9a-f]{32}\n$/);
  assert.deepEqual(new Set(told).size, 1);
});

Deno.test("a bus reports a file that holds no identity, and one that it cannot create", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  Deno.writeTextFileSync(`${path}/id`, "");
  await assert.rejects(
    new DirectoryBus(path).identity(),
    new BusError(
      "failed",
      `cannot read the identity of ${path} from ${path}/id: it does not have 32 hexadecimal digits; remove it to get a new identity`,
    ),
  );
  await assert.rejects(
    new DirectoryBus(`${path}/id`).identity(),
    /cannot read the identity of .*: it is not a directory$/,
  );
});

Deno.test("an event keeps its via on mem: and in a directory", async () => {
  using directory = temporaryDirectory();
  await checkVia(new MemoryBus());
  await using bus = new DirectoryBus(directory.path);
  await checkVia(bus);
  const [linked, plain] = Array.from(Deno.readDirSync(`${directory.path}/events`), ({ name }) => name).sort();
  assert.match(linked, /^[^+]*Z_n$/);
  assert.match(plain, /\+00:00_n$/);
  assert.deepEqual(Array.from(Deno.readDirSync(`${directory.path}/via`), ({ name }) => name), [linked]);
});

Deno.test("an event that cannot be published leaves no record of its buses", async () => {
  using directory = temporaryDirectory();
  const bus = new DirectoryBus(directory.path);
  Deno.mkdirSync(`${directory.path}/tmp`);
  Deno.writeTextFileSync(`${directory.path}/events`, "");
  await assert.rejects(bus.publish("n", "1", { via: [generateIdentity()] }), BusError);
  assert.deepEqual([...Deno.readDirSync(`${directory.path}/tmp`)], []);
  assert(!exists(`${directory.path}/via`) || [...Deno.readDirSync(`${directory.path}/via`)].length === 0);
});
