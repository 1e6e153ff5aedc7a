/** Runs containers on this machine. */
import { until, within } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** Options of `podman run`. This machine may not let it raise limits. */
export const OPTIONS: readonly string[] = [
  "--network=none",
  "--ulimit=nofile=1024:1024",
  "--ulimit=nproc=1024:1024",
];

/** Podman with separate images and containers, which are removed at the end of the block. */
export class Podman implements AsyncDisposable {
  readonly #directory = temporaryDirectory();
  /** Podman accepts 50 characters at most for this path, and TMPDIR may be longer. */
  readonly #state = Deno.makeTempDirSync({ dir: "/tmp", prefix: "ollie-" });

  /** The directory of the images, the containers and the test's files. */
  get path(): string {
    return this.#directory.path;
  }

  /** Runs Podman until it ends. */
  async run(...args: readonly string[]): Promise<{ code: number; stdout: string; stderr: string }> {
    const storage = ["--root", `${this.path}/storage`, "--runroot", this.#state, "--storage-driver", "vfs"];
    const command = new Deno.Command("podman", {
      args: [...storage, "--runtime", "runc", "--cgroup-manager", "cgroupfs", "--events-backend", "file", ...args],
      // Run the health check here, since Podman needs systemd for its timer.
      env: { DISABLE_HC_SYSTEMD: "true" },
      stdin: "null",
    });
    const { code, stdout, stderr } = await within(command.output(), `the end of podman ${args.join(" ")}`);
    const text = new TextDecoder();
    return { code, stdout: text.decode(stdout).trim(), stderr: text.decode(stderr).trim() };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.run("rm", "--all", "--force");
    // Podman's own cleanup of a container may still add files.
    await until("the end of Podman's cleanup", () => {
      try {
        this.#directory[Symbol.dispose]();
        return true;
      } catch {
        return false;
      }
    });
    Deno.removeSync(this.#state, { recursive: true });
  }
}
