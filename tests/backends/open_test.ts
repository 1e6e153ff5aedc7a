import assert from "node:assert/strict";
import { DirectoryBus, MemoryBus, NinepBus, openRawBus } from "../../lib/backends/mod.ts";
import { BusError } from "../../mod.ts";

Deno.test("an address selects its backend", async () => {
  assert(await openRawBus("mem:") instanceof MemoryBus);
  for (
    const address of ["unix:/run/ollie", "tcp:localhost:5640", "tcp:5640", "unix!/run/ollie", "tcp!localhost!5640"]
  ) assert(await openRawBus(address) instanceof NinepBus);
  for (const address of ["/tmp/a", "a", ".", "dir:/tmp/a", "wow!/a", "dir:mem:", "./mem:", "C:\\a"]) {
    assert(await openRawBus(address) instanceof DirectoryBus, address);
  }
});

Deno.test("an address with an unknown scheme is refused", async () => {
  for (const address of ["kafka://a", "mem:x", "dir:", "", "tcp:localhost", "unix:"]) {
    await assert.rejects(openRawBus(address), BusError);
  }
  await assert.rejects(openRawBus("my:dir"), /"my:dir" is not the address of a bus: .* write dir: before it/);
});
