/** The holders of a lock are named on a machine whose other programs keep taking and releasing theirs. */
import assert from "node:assert/strict";
import { describeLockHolders } from "../../lib/platform/files/lock_holders.ts";
import { Running } from "../support/ollie.ts";
import { temporaryDirectory } from "../support/temporary.ts";

/** Enough to fill more than one page of /proc/locks. */
const HOLDERS = 100;

/** Starts the holders, which end with their parent, and then locks and unlocks other bytes for ever. */
const LOCKER = `
import fcntl, os, sys
os.chdir(sys.argv[1])
os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
held, other, (end, parent) = open("held", "w+"), open("other", "w"), os.pipe()
for _ in range(${HOLDERS}):
  if os.fork() == 0:
    os.close(parent)
    fcntl.lockf(held, fcntl.LOCK_SH)
    os.write(1, b"locked\\n")
    os.read(end, 1)
    os._exit(0)
while True:
  for operation in fcntl.LOCK_EX, fcntl.LOCK_UN:
    for offset in range(0, 40, 2): fcntl.lockf(other, operation, 1, offset)`;

Deno.test("each holder of a lock is named while other locks come and go", async () => {
  using directory = temporaryDirectory();
  await using locker = new Running(["python3", "-c", LOCKER, directory.path]);
  for (let count = 0; count < HOLDERS; count++) await locker.stdout.next();
  for (let round = 0; round < 10; round++) {
    const holders = describeLockHolders([`${directory.path}/held`]);
    assert.equal(holders.filter((holder) => holder.includes("import fcntl")).length, HOLDERS);
  }
});
