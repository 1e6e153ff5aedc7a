/**
 * The shell examples of the README, on the bundle and without other programs. `--doc` runs its TypeScript.
 * `tests/system/install_test.ts` runs the same examples with the installed command and curl, and
 * `tests/integration/docs/mount_test.ts` the one that mounts.
 */
import { needsLinux } from "../support/linux.ts";
import { runPage } from "../support/page.ts";

/** Stands in for `curl -d DATA URL`. */
const CURL = `curl() {
  [[ $# = 3 && $1 = -d ]] && '${Deno.execPath()}' eval '
    const [body, url] = Deno.args;
    Deno.exit((await fetch(url, { method: "POST", body: new Blob([body]) })).ok ? 0 : 1);' "$2" "$3"
}
`;

Deno.test(
  needsLinux("GNU timeout and env", "the shell examples of the README print what it says"),
  () => runPage("README.md", { definition: CURL }),
);
