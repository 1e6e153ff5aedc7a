import assert from "node:assert/strict";
import { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import { NinepBus } from "../../lib/servers/ninep/mod.ts";
import { BusError, MemoryBus, openBus } from "../../mod.ts";

Deno.test("an address selects its backend", async () => {
  assert(await openBus("mem:") instanceof MemoryBus);
  for (
    const address of ["unix:/run/ollie", "tcp:localhost:5640", "tcp:5640", "unix!/run/ollie", "tcp!localhost!5640"]
  ) assert(await openBus(address) instanceof NinepBus);
  for (const address of ["/tmp/a", "a", ".", "dir:/tmp/a", "wow!/a", "dir:mem:", "./mem:", "C:\\a"]) {
    assert(await openBus(address) instanceof DirectoryBus, address);
  }
});

Deno.test("an address with an unknown scheme is refused", async () => {
  for (const address of ["kafka://a", "mem:x", "dir:", "", "tcp:localhost", "unix:"]) {
    await assert.rejects(openBus(address), BusError);
  }
  await assert.rejects(openBus("my:dir"), /"my:dir" is not the address of a bus: .* write dir: before it/);
});
