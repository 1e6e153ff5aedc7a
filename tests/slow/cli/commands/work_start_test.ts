/** How `ollie work` finds its command, also while a deployment replaces it. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { OLLIE, Running, shell } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/** Shell commands that break `current/run`, with the reason that the worker reports. */
const FAULTS = [
  ["rm current/run", "there is no such program"],
  ["chmod -x current/run", "permission denied"],
  [": > current/run", "it is incomplete: the file is empty"],
  ["echo 'echo half' > current/run", "it is incomplete, or has lost its #! line"],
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

for (const command of ["bin/job", "job"]) {
  for (const firstLine of ["#!/bin/sh\n", ""]) {
    Deno.test(`a job is not done when ${command} has become empty, ${firstLine ? "with" : "without"} #!`, async () => {
      using directory = temporaryDirectory();
      const { path } = directory;
      Deno.mkdirSync(`${path}/bin`);
      // The first job truncates the command, as `cp` does when it begins.
      Deno.writeTextFileSync(`${path}/bin/job`, `${firstLine}: > bin/job\n`, { mode: 0o700 });
      await using bus = new DirectoryBus(`${path}/bus`);
      for (const payload of ["1", "2"]) await bus.publish("n", payload);
      const work = [...OLLIE, "work", "-g", "g", "./bus", "--", command];
      await using worker = new Running(["sh", "-c", 'cd "$0"; PATH=$0/bin:$PATH exec "$@"', path, ...work]);
      const [, warning] = await worker.stderr.take(2);
      assert.equal(warning, `ollie work: cannot run ${command}: it is incomplete: the file is empty; trying again`);
      assert.equal((await bus.groups.list())[0].done, 1);
    });
  }
}

Deno.test("a worker runs the first file of its name in PATH that can start", async () => {
  using directory = temporaryDirectory();
  const { stdout, stderr } = await shell(
    `mkdir -p folder/job plain stale first second
    for name in plain first second; do printf '#!/bin/sh\\necho %s\\n' $name > $name/job; done
    echo '#!/missing' > stale/job
    chmod +x stale/job first/job second/job
    ollie pub -d 1 ./bus n
    PATH=missing:folder:plain:stale:first:second:$PATH ollie work -g g --drain ./bus -- job`,
    { cwd: directory.path },
  );
  assert.equal(stdout, "first\n", stderr);
});
