/** Holds or fails the syncs of other processes, by a library that replaces `fsync` and `fdatasync`. It needs gcc. */
import assert from "node:assert/strict";
import { until } from "./deadline.ts";
import { exists, temporaryDirectory } from "./temporary.ts";

/** The symbolic link `GATE/state` holds the state, since one call reads it and one rename replaces it. */
const LIBRARY_SOURCE = `
#include <errno.h>
#include <fnmatch.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static int pass_gate(long call, int fd) {
  char name[4096], path[4096] = "";
  snprintf(name, sizeof name, "/proc/self/fd/%d", fd);
  readlink(name, path, sizeof path - 1);
  for (int polls = 0; fnmatch(PATTERN, path, 0) == 0; polls++) {
    char state[8] = "";
    if (readlink(GATE "/state", state, sizeof state - 1) < 0 || strcmp(state, "open") == 0) break;
    snprintf(name, sizeof name, GATE "/%d", getpid());
    // The only kind of file that Landlock lets a server create outside its bus
    if (polls == 0) mknod(name, S_IFSOCK | 0600, 0);
    if (strcmp(state, "fail") == 0) {
      errno = EIO;
      return -1;
    }
    usleep(2000);
  }
  return syscall(call, fd);
}

int fsync(int fd) { return pass_gate(SYS_fsync, fd); }
int fdatasync(int fd) { return pass_gate(SYS_fdatasync, fd); }
`;

/** A gate before the syncs of some files. It is open at first, and after the end of the block. */
export class SyncGate implements Disposable {
  readonly #directory = temporaryDirectory();
  readonly #library = `${this.#directory.path}/gate.so`;
  /** The words before a command that put its process behind the gate. */
  readonly under: readonly string[] = ["env", `LD_PRELOAD=${this.#library}`];

  /** @param pattern selects files by their whole path, as `*-wal` does. `*` also matches slashes. */
  constructor(pattern = "*") {
    const { path } = this.#directory;
    Deno.writeTextFileSync(`${path}/gate.c`, LIBRARY_SOURCE);
    const args = ["-shared", "-fPIC", `-DGATE="${path}"`, `-DPATTERN="${pattern}"`, "-o", this.#library, "gate.c"];
    const { success, stderr } = new Deno.Command("gcc", { args, cwd: path }).outputSync();
    assert(success, new TextDecoder().decode(stderr));
  }

  /** Makes each sync wait before it begins. */
  hold(): void {
    this.#setState("hold");
  }

  /** Makes the held syncs and all later ones fail with EIO. Unlike a failing disk, this discards no data. */
  fail(): void {
    this.#setState("fail");
  }

  /** Lets the held syncs and all later ones run. */
  open(): void {
    this.#setState("open");
  }

  /** Waits until the gate has held or failed a sync of a process, since the last call for that process. */
  async awaitSync(pid: number): Promise<void> {
    const mark = `${this.#directory.path}/${pid}`;
    await until(`a sync of the process ${pid}`, () => exists(mark));
    Deno.removeSync(mark);
  }

  #setState(state: "open" | "hold" | "fail"): void {
    const { path } = this.#directory;
    Deno.symlinkSync(state, `${path}/next`);
    Deno.renameSync(`${path}/next`, `${path}/state`);
  }

  [Symbol.dispose](): void {
    this.open();
    this.#directory[Symbol.dispose]();
  }
}
