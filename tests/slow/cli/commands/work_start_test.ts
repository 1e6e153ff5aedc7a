/** `ollie work` while a deployment replaces its command. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { OLLIE, Running } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/** Shell commands that break `current/run`, with the reason that the worker reports. */
const FAULTS = [
  ["rm current/run", "there is no such program"],
  ["chmod -x current/run", "permission denied"],
  [": > current/run", "it is incomplete"],
  ["exec 3>> current/run", "text file busy"],
  ["rm -r old", "there is no such program"],
];

for (const [fault, reason] of FAULTS) {
  Deno.test(`a worker waits for the next release without a failed attempt after ${fault}`, async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    const runIn = (cwd: string, script: string, ...args: string[]) =>
      new Running(["sh", "-c", `cd "$0"; ${script}`, cwd, ...args]);
    function deploy(release: string): void {
      Deno.mkdirSync(`${path}/${release}`);
      Deno.writeTextFileSync(`${path}/${release}/run`, `#!/bin/sh\nexec echo ${release} $OLLIE_ATTEMPT\n`, {
        mode: 0o700,
      });
      Deno.symlinkSync(release, `${path}/next`);
      Deno.renameSync(`${path}/next`, `${path}/current`);
    }
    deploy("old");
    await using bus = new DirectoryBus(`${path}/bus`);
    await bus.publish("n", "");
    const work = [...OLLIE, "work", "-g", "g", `${path}/bus`, "--", "current/run"];
    await using worker = runIn(path, 'exec "$@"', ...work);
    assert.equal(await worker.stdout.next(), "old 1");

    await using deployment = runIn(path, `${fault}; echo broken; exec sleep 1000`);
    await deployment.stdout.next();
    await bus.publish("n", "");
    const [, warning = ""] = await worker.stderr.take(2);
    assert.match(warning, new RegExp(`^ollie work: cannot run current/run: ${reason}.*; trying again$`));
    deploy("new");
    assert.equal(await worker.stdout.next(), "new 1");
  });
}
