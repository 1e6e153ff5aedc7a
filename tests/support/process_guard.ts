/**
 * Fails a test that changes the working directory or the umask of the process in which all tests run. Otherwise some
 * other test would fail, and only rarely. `deno task test:only` preloads this module.
 */

function refuseChange(state: string): never {
  throw new Error(`cannot change the ${state}: parallel tests share it; register this test with testInOwnProcess`);
}

Deno.chdir = () => refuseChange("working directory");
Deno.umask = () => refuseChange("umask");
