import assert from "node:assert/strict";
import { SocketFile } from "../../../../lib/servers/ninep/server/socket_file.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

Deno.test("a file that replaces a new socket does not get the socket's mode", async () => {
  using directory = temporaryDirectory();
  const secret = `${directory.path}/secret`;
  Deno.writeTextFileSync(secret, "secret", { mode: 0o600 });
  const swaps = [
    // The socket, or the directory in which it is created.
    (place: SocketFile) => {
      Deno.removeSync(place.path);
      Deno.symlinkSync(secret, place.path);
    },
    (place: SocketFile) => {
      Deno.renameSync(place.directory, `${directory.path}/moved`);
      Deno.mkdirSync(place.directory);
      Deno.symlinkSync(secret, place.path);
    },
  ];
  for (const swap of swaps) {
    using place = await SocketFile.prepare(`${directory.path}/socket`, 0o666);
    using _listener = Deno.listen({ transport: "unix", path: place.path });
    swap(place);
    assert.throws(
      () => place.linkIntoPlace(),
      /cannot listen at unix:.*\/socket: another process has replaced the socket in /,
    );
    assert.equal((Deno.statSync(secret).mode ?? 0) & 0o777, 0o600);
  }
});
