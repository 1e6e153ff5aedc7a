/** `ollie sub --cursor` into a pair of sockets, which Node and ksh use as a pipe. */
import assert from "node:assert/strict";
import { needsLinux } from "../../support/linux.ts";
import { ollie, shell } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** Runs its arguments, prints the first two events, and closes its socket once the third has arrived. */
const READER = `
import socket, subprocess, sys
ours, theirs = socket.socketpair()
child = subprocess.Popen(sys.argv[1:], stdout=theirs)
for _ in range(2): print(ours.recv(2).decode(), end="")
ours.recv(1, socket.MSG_PEEK)
ours.close()
sys.exit(child.wait())
`;

Deno.test(needsLinux("SIOCOUTQ", "a cursor passes only the events that were read from a socket"), async () => {
  using directory = temporaryDirectory();
  const cwd = directory.path;
  await shell("seq 5 | ollie pub -l ./bus n", { cwd });
  const args = ["events", "--cursor", "seen", "./bus"];
  const first = await ollie(args, { cwd, under: ["python3", "-c", READER] });
  assert.deepEqual([first.code, first.stdout, first.stderr], [0, "1\n2\n", ""]);
  assert.equal((await ollie(args, { cwd })).stdout, "3\n4\n5\n");
});
