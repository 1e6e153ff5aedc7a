/**
 * Runs a shell script as root on a Linux kernel of its own, whose 9P client can mount a server of this machine at
 * 10.0.2.2.
 */
import { fileURLToPath } from "node:url";
import { within } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const GUEST = fileURLToPath(new URL("./linux_guest", import.meta.url));

/** Debian's packages of kernels, which `.ci/install` also names. Linux rewrote its 9P client between these two. */
export const KERNELS = { "6.1": "linux-image-amd64", "6.12": "linux-image-6.12-amd64" } as const;

/** Runs a script. Returns what it prints. */
export async function runInGuest(script: string, kernel: string = KERNELS["6.1"]): Promise<string> {
  using directory = temporaryDirectory();
  const file = `${directory.path}/script`;
  Deno.writeTextFileSync(file, script);
  const { stdout } = await within(
    new Deno.Command(GUEST, { args: [kernel, file, "300"], stdout: "piped" }).output(),
    "the end of the guest",
    310_000,
  );
  // The kernel writes to the same console.
  return new TextDecoder().decode(stdout).split("\n").filter((line) => !/^\[ *\d+\.\d+\]/.test(line)).join("\n");
}

/** Returns the parts of a text by the names in its lines `== NAME`. */
export function parseSections(text: string): Record<string, string> {
  return Object.fromEntries(
    text.split(/^== /m).slice(1).map((section) => {
      const end = section.indexOf("\n");
      return [section.slice(0, end), section.slice(end + 1)];
    }),
  );
}
