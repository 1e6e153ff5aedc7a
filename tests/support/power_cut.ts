/** A disk whose power a test can cut: ext4 in a file, on a loop device. It needs root. */
import assert from "node:assert/strict";
import { until } from "./deadline.ts";
import { temporaryDirectory } from "./temporary.ts";

/** `EXT4_IOC_SHUTDOWN` with `EXT4_GOING_FLAGS_NOLOGFLUSH`: nothing more reaches the device. */
const SHUT_DOWN = `
import fcntl, os, signal, struct, sys
for pid in sys.argv[2:]: os.kill(int(pid), signal.SIGSTOP)
fcntl.ioctl(os.open(sys.argv[1], 0), 0x8004587D, struct.pack('I', 2))`;

/** A mounted disk. It is removed at the end of the block. */
export class CuttableDisk implements Disposable {
  readonly #directory = temporaryDirectory();
  readonly #image = `${this.#directory.path}/image`;
  /** Where it is mounted. */
  readonly path = `${this.#directory.path}/disk`;

  constructor() {
    Deno.mkdirSync(this.path);
    assert(run("mkfs.ext4", "-q", "-b", "4096", "-N", "60000", this.#image, "256M"));
    this.#mount();
  }

  /** Commits the journal, as the system does every few seconds. Names then reach the disk, but not their content. */
  async commitJournal(): Promise<void> {
    using file = await Deno.create(`${this.path}/other`);
    await file.write(new Uint8Array(1));
    await file.sync();
  }

  /**
   * Cuts the power. Each later use of a file fails.
   *
   * @param pids the processes that stop at that moment, or their groups as negative numbers. A sync that the cut
   * interrupts can report success, which no process would see after a real cut
   */
  async cut(...pids: number[]): Promise<void> {
    // The call must never reach the disk of the machine.
    assert.notEqual(Deno.statSync(this.path).dev, Deno.statSync(this.#directory.path).dev);
    assert(
      (await new Deno.Command("python3", { args: ["-c", SHUT_DOWN, this.path, ...pids.map(String)] }).output()).success,
    );
  }

  /** Mounts it again with what has reached the device, once no process uses it. */
  async restart(): Promise<void> {
    await until("the release of the disk", () => run("umount", this.path));
    // A process with mounts of its own may keep the device, and with it the old state.
    await until("the release of the device", () => {
      return new Deno.Command("losetup", { args: ["-j", this.#image] }).outputSync().stdout.length === 0;
    });
    this.#mount();
  }

  #mount(): void {
    assert(run("mount", "-o", "loop", this.#image, this.path));
  }

  [Symbol.dispose](): void {
    run("umount", "--lazy", this.path);
    this.#directory[Symbol.dispose]();
  }
}

function run(command: string, ...args: string[]): boolean {
  return new Deno.Command(command, { args }).outputSync().success;
}
