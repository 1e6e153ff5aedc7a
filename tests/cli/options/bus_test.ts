import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/directory/directory_bus.ts";
import { HubBus } from "../../../lib/backends/hub/hub_bus.ts";
import { NinepBus } from "../../../lib/backends/ninep/ninep_bus.ts";
import { SqliteBus } from "../../../lib/backends/sqlite/sqlite_bus.ts";
import { command as hub } from "../../../lib/cli/commands/hub/mod.ts";
import { command as link } from "../../../lib/cli/commands/link.ts";
import { command as pub } from "../../../lib/cli/commands/pub/mod.ts";
import { command as serve9p } from "../../../lib/cli/commands/serve9p.ts";
import { command as sub } from "../../../lib/cli/commands/sub.ts";
import { UsageError } from "../../../lib/cli/errors.ts";
import { getBackendOptions } from "../../../lib/cli/options/backend.ts";
import { parseBusArgs, parseBusOperand } from "../../../lib/cli/options/bus.ts";
import { resolveBus } from "../../../lib/cli/options/resolve_bus.ts";
import { listWrittenFiles } from "../../../lib/cli/sandbox/written_files.ts";
import { BusError } from "../../../mod.ts";

// A command keeps the C library, with which `lock_holders.ts` names a process after the permissions are dropped.
Deno.test(
  "a directory and a SQLite bus are opened as buses, with their locations",
  { sanitizeResources: false },
  async () => {
    for (
      const [address, type, path] of [
        ["/tmp/a", DirectoryBus, "/tmp/a"],
        ["dir:/tmp/a", DirectoryBus, "/tmp/a"],
        ["./ab:c", DirectoryBus, "./ab:c"],
        ["sqlite:/tmp/a.db", SqliteBus, "/tmp/a.db"],
      ] as const
    ) {
      const found = await resolveBus(address, {}, { isOneShot: true });
      await using bus = found.bus;
      assert(bus instanceof type, address);
      assert.deepEqual([found.location?.path, found.permissions], [path, ["read", "write"]]);
    }
    await assert.rejects(resolveBus("ab:c", {}), BusError);
  },
);

Deno.test("another address is opened by its backend, with the permissions that it needs", async () => {
  for (
    const [address, type, permissions] of [
      ["unix:/run/ollie", NinepBus, ["read", "write", "net"]],
      ["tcp:5640", NinepBus, ["net"]],
      ["ws://localhost:8080", HubBus, ["net"]],
    ] as const
  ) {
    const found = await resolveBus(address, {});
    assert(found.location === undefined && found.bus instanceof type, address);
    assert.deepEqual(found.permissions, permissions);
  }
});

Deno.test("an option of a backend is parsed, and refused with the address of another", async () => {
  const { values, backendFlags, operands } = await parseBusArgs({ lines: { help: "" } }, [
    "--stream=A",
    "--lines",
    "/tmp/a",
  ]);
  assert.deepEqual([values, backendFlags, operands], [{ lines: true }, { stream: "A" }, ["/tmp/a"]]);
  await assert.rejects(resolveBus("/tmp/a", backendFlags), UsageError);
  await assert.rejects(resolveBus("ws://localhost", backendFlags), {
    message: "--stream needs nats://HOST:PORT/PREFIX, not ws://localhost",
  });
});

Deno.test("no option of a subcommand has the name of a backend's option", () => {
  for (const command of [pub, sub, serve9p, hub, link]) {
    const names = Object.keys(getBackendOptions(command));
    assert(names.includes("stream"));
    assert.deepEqual(names.filter((name) => Object.hasOwn(command.options, name)), [], command.name);
  }
});

Deno.test("a path with an exclamation mark is checked and confined like any other", () => {
  assert.throws(() => parseBusOperand("hello!world"), /there is no such directory/);
  assert.deepEqual(listWrittenFiles("hello!world").map(({ path }) => path), ["hello!world"]);
  assert.deepEqual(["unix!/run/ollie", "tcp!localhost!564"].flatMap((address) => listWrittenFiles(address)), []);
});
