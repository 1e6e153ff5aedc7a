/** Small disks that tests fill. */
import assert from "node:assert/strict";
import { temporaryDirectory } from "./temporary.ts";

/** Creates a small disk that exists until the end of the block. */
export function smallDisk(options: string): Disposable & { readonly path: string } {
  const { path } = temporaryDirectory();
  const run = (command: string, ...args: string[]) => new Deno.Command(command, { args }).outputSync().success;
  assert(run("mount", "-t", "tmpfs", "-o", `mode=755,${options}`, "none", path));
  return {
    path,
    [Symbol.dispose]() {
      // Deno may take a moment to close the directory that it has watched.
      assert(run("umount", "--lazy", path));
      Deno.removeSync(path);
    },
  };
}

/** Returns whether an error says that a disk is full. */
export function isFull(error: unknown): boolean {
  return error instanceof Error && error.message.includes("(os error 28)");
}

/** Fills the rest of a disk. */
export function fillRest(path: string): void {
  for (const size of [65536, 4096, 1]) {
    try {
      for (let i = 0;; i++) Deno.writeFileSync(`${path}/rest.${size}.${i}`, new Uint8Array(size));
    } catch (error) {
      assert(isFull(error));
    }
  }
}
