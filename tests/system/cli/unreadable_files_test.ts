/** A file that the user cannot read, as after a restore by root, is reported as that. */
import assert from "node:assert/strict";
import { Machine } from "../../support/machine.ts";

/** The file that root takes, the command of its former owner, and the error of that. */
const CASES: readonly (readonly [file: string, command: string, error: RegExp])[] = [
  ["copy.db", "hub -l 0 sqlite:copy.db", /files cannot be read .*check the owner and the mode/],
  ["a.db-shm", "events sqlite:a.db", /files cannot be read .*check the owner and the mode/],
  ["a.db", "hub -l 0 sqlite:a.db", /the database, which belongs to the user 0$/m],
  ["copy.db", "backup sqlite:copy.db new.db", /files cannot be read .*check the owner and the mode/],
  ["copy.db", "backup sqlite:a.db copy.db", /that file cannot be read; check its owner and its mode/],
  ["bus", "hub -l 0 ./bus", /permission denied/],
  ["bus/index/events.db", "doctor ./bus", /^problem +index .*check the owner and the mode/m],
  ["bus/work/groups.db-shm", "jobs ./bus", /check the owner and the mode/],
  ["handlers", "work --handlers handlers ./bus", /permission denied; check its owner and its mode/],
  [
    "cert",
    "hub -l 0 --transport ws --cert cert --key cert",
    /^ollie hub: cannot read --cert cert: permission denied$/m,
  ],
];

for (const [file, command, error] of CASES) {
  Deno.test(`ollie ${command} reports that it cannot read ${file}`, async () => {
    using machine = new Machine(0o2770);
    await machine.succeed(
      "owner",
      `ollie pub -d x sqlite:a.db a; ollie backup sqlite:a.db copy.db; ollie pub -d x --key k ./bus a; ollie stat ./bus
      mkdir handlers; touch cert`,
    );
    await machine.succeed("root", `chown root: ../owner/${file}; chmod go= ../owner/${file}`);
    const { code, stdout, stderr } = await machine.run("owner", `ollie ${command}`);
    assert.match(stdout + stderr, error);
    assert.doesNotMatch(stdout + stderr, /disk is full|enough files|internal error/);
    assert.equal(code, 1);
  });
}
