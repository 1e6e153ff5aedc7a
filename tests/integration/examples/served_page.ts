/** Runs an example that serves a page beside a hub, by the command of its README. */
import assert from "node:assert/strict";
import { until } from "../../support/deadline.ts";
import { OLLIE_IN_SHELL } from "../../support/ollie.ts";
import { Background, parseExamples } from "../../support/page.ts";
import { isPortListening } from "../../support/ports.ts";

/** Free ports, by the ports that an example names. */
type Ports = Readonly<Record<string, number>>;

/**
 * Runs the command of an example in the copy that `copyExample` has made, and waits until each port has a server.
 *
 * @param path the value of `PATH`, to which the command `ollie` is added
 */
export async function startExample(
  name: string,
  project: string,
  ports: Ports,
  path = Deno.env.get("PATH"),
): Promise<Background> {
  const bin = Deno.makeTempDirSync({ dir: project });
  Deno.writeTextFileSync(`${bin}/ollie`, `#!/bin/sh\nexec ${OLLIE_IN_SHELL} "$@"\n`, { mode: 0o755 });
  const { code } = parseExamples(`examples/${name}/README.md`)[0] ?? assert.fail(`${name} has no command`);
  // The caller installs the packages, from an archive that has the working tree.
  const running = new Background(`export PATH='${bin}:${path}'\n${code.replace("npm install && ", "")}`, project);
  try {
    for (const port of Object.values(ports)) await until(`a server of ${name}`, () => isPortListening(port));
    return running;
  } catch (error) {
    await running[Symbol.asyncDispose]();
    throw error;
  }
}
