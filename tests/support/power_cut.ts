/** A disk whose power a test can cut, and whose syncs can fail: ext4 in a file, on a loop device. It needs root. */
import assert from "node:assert/strict";
import { basename } from "node:path";
import { until } from "./deadline.ts";
import { fillRest, smallDisk } from "./small_disk.ts";
import { type TemporaryDirectory, temporaryDirectory } from "./temporary.ts";

/**
 * `EXT4_IOC_SHUTDOWN` with `EXT4_GOING_FLAGS_NOLOGFLUSH`: nothing more reaches the device. SIGSTOP keeps a process from
 * noticing the end of another. It waits for one thread, which may be in a sync; only SIGKILL reaches all at once.
 */
const SHUT_DOWN = `
import contextlib, fcntl, os, signal, struct, sys
for number in signal.SIGSTOP, signal.SIGKILL:
  for pid in sys.argv[2:]:
    with contextlib.suppress(ProcessLookupError): os.kill(int(pid), number)
fcntl.ioctl(os.open(sys.argv[1], 0), 0x8004587D, struct.pack('I', 2))`;

/** A mounted disk. It is removed at the end of the block. */
export class CuttableDisk implements Disposable {
  readonly #directory: TemporaryDirectory;
  readonly #image: string;
  readonly #isThin: boolean;
  /** Where the file system is mounted. */
  readonly path: string;

  /** @param options `thin` makes a thinly provisioned disk, for {@linkcode failSyncs}. */
  constructor({ thin = false } = {}) {
    this.#isThin = thin;
    this.#directory = thin ? smallDisk("size=260M") : temporaryDirectory();
    this.#image = `${this.#directory.path}/image`;
    this.path = `${this.#directory.path}/disk`;
    Deno.mkdirSync(this.path);
    // Lazy initialization would later punch holes into the image, where the inodes are.
    const options = ["-b", "4096", "-N", "60000", "-E", "lazy_itable_init=0"];
    // A full journal would write new blocks of directories while syncs fail.
    assert(run("mkfs.ext4", "-q", ...options, ...thin ? ["-J", "size=64"] : [], this.#image, "256M"));
    this.#mount();
  }

  /**
   * Exhausts the space behind a thin disk until the end of the block. Writes succeed, but the sync of a newly allocated
   * block fails. Linux then marks its page as clean, so a later sync succeeds without it.
   */
  failSyncs(): Disposable {
    assert(this.#isThin, "only a thin disk can fail");
    const filler = `${this.#directory.path}/filler`;
    Deno.mkdirSync(filler);
    // Each block in use gets its space, also one that is not written yet. A failed write of metadata would stop ext4.
    assert(run("fallocate", "--length", "256M", this.#image));
    assert(run("fstrim", this.path));
    const failure = new DisposableStack();
    // Some kernels report a request that the loop device has partly written as a success. One block fails as a whole.
    const limit = `/sys/block/${basename(this.#findDevice())}/queue/max_sectors_kb`;
    failure.adopt(Deno.readTextFileSync(limit), (before) => Deno.writeTextFileSync(limit, before));
    Deno.writeTextFileSync(limit, "4");
    fillRest(filler);
    failure.defer(() => Deno.removeSync(filler, { recursive: true }));
    return failure;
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
   * @param pids the processes that are killed first, or their groups as negative numbers. A sync that the cut
   * interrupts can report success, which no process would see after a real cut
   */
  async cut(...pids: number[]): Promise<void> {
    // The call must never reach the disk of the machine.
    assert.notEqual(Deno.statSync(this.path).dev, Deno.statSync(this.#directory.path).dev);
    assert(
      (await new Deno.Command("python3", { args: ["-c", SHUT_DOWN, this.path, ...pids.map(String)] }).output()).success,
    );
  }

  /** Mounts the file system again with the data that has reached the device, once no process uses it. */
  async restart(): Promise<void> {
    await until("the release of the disk", () => run("umount", this.path));
    // A process with mounts of its own may keep the device, and with it the old state.
    await until("the release of the device", () => this.#findDevice() === "");
    this.#mount();
  }

  /** Returns the path of the loop device; an empty text if there is none. */
  #findDevice(): string {
    const args = ["--noheadings", "--output", "NAME", "--associated", this.#image];
    return new TextDecoder().decode(new Deno.Command("losetup", { args }).outputSync().stdout).trim();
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
