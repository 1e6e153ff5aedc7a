/** A copy of this machine in a container, in which systemd runs. */
import assert from "node:assert/strict";
import { homedir } from "node:os";
import { buildLinuxPackage } from "../../../tools/release/linux_packages.ts";
import { until } from "../../support/deadline.ts";
import { OPTIONS, type Podman } from "./podman.ts";
import { target, unpackTo } from "./unpacked.ts";

const REPOSITORY = "https://example.com/ollie";

/**
 * The copy takes space only for changed files. systemd needs these capabilities to confine services. The container is
 * not privileged, since systemd would then change settings of this machine's kernel.
 */
const COPY = [
  "--tmpfs=/tmp:notmpcopyup",
  "--tmpfs=/run:notmpcopyup",
  // Other tests write to the databases of Deno's cache meanwhile, so a copy of them could be torn.
  `--tmpfs=${homedir()}/.cache:notmpcopyup`,
  "--systemd=always",
  "--cap-add=SYS_ADMIN,SYS_PTRACE,SYS_RESOURCE",
  "--rootfs",
  "/:O",
];

/**
 * Boots a copy called `copy`, which has a package of Ollie as `/mnt/ollie.FORMAT`.
 *
 * @returns a function that runs a script there, checks that it succeeds, and returns its output
 */
export async function bootCopy(podman: Podman, format: "deb" | "rpm"): Promise<(script: string) => Promise<string>> {
  assert(target !== undefined);
  const { path } = podman;
  await unpackTo(`${path}/unpacked`);
  await buildLinuxPackage(format, target, `${path}/unpacked`, `${path}/ollie.${format}`, REPOSITORY);

  const options = ["--detach", "--name=copy", `--volume=${path}:/mnt:ro`, ...OPTIONS, ...COPY];
  const started = await podman.run("run", ...options, "/lib/systemd/systemd", "--unit=basic.target");
  assert.equal(started.code, 0, started.stderr);
  await until("systemd", async () => {
    return (await podman.run("exec", "copy", "systemctl", "is-active", "basic.target")).code === 0;
  });
  return async (script) => {
    const { code, stdout, stderr } = await podman.run("exec", "copy", "sh", "-ec", script);
    assert.equal(code, 0, `${script}: ${stderr}`);
    return stdout;
  };
}
