/** The CPU time, the memory and the writes of a running process, from Linux. */
import { tryOrUndefined } from "../../lib/platform/runtime/errors.ts";
import { measureMs } from "./measure.ts";

/** Length of a tick of the kernel's counters in milliseconds. It is the same on every platform that Deno supports. */
const CLOCK_TICK_MS = 10;

/** Returns the CPU time of all threads of a process in milliseconds, its own and the kernel's on its behalf. */
export function readCpuMs(pid: number): number {
  return sumTicksMs(pid, 11);
}

/** Returns the CPU time of this process's children that have exited, and of theirs, in milliseconds. */
export function readChildrenCpuMs(): number {
  return sumTicksMs(Deno.pid, 13);
}

/** Adds a field of a process's status to the next one, which has the kernel's share. */
function sumTicksMs(pid: number, field: number): number {
  const status = Deno.readTextFileSync(`/proc/${pid}/stat`);
  // The second field is the program's name in parentheses, which may contain any character. So count the fields after
  // it.
  const fields = status.slice(status.lastIndexOf(")") + 2).split(" ");
  return (Number(fields[field]) + Number(fields[field + 1])) * CLOCK_TICK_MS;
}

/** Returns the CPU time of the current threads of a process in milliseconds, finer than a tick. */
export function readPreciseCpuMs(pid: number): number {
  return readThreadCpuMs(pid).values().reduce((a, b) => a + b);
}

/** Returns the CPU time of each current thread of a process in milliseconds, by the thread's id. */
export function readThreadCpuMs(pid: number): Map<string, number> {
  const times = new Map<string, number>();
  for (const { name } of Deno.readDirSync(`/proc/${pid}/task`)) {
    // The thread may have ended since the listing.
    const text = tryOrUndefined(() => Deno.readTextFileSync(`/proc/${pid}/task/${name}/schedstat`));
    if (text !== undefined) times.set(name, parseInt(text) / 1e6);
  }
  return times;
}

/** Runs a function, and returns the percent of a core that a process has used meanwhile. */
export async function measureCpuPercent(pid: number, work: () => unknown): Promise<number> {
  const before = readCpuMs(pid);
  const milliseconds = await measureMs(work);
  return (readCpuMs(pid) - before) / milliseconds * 100;
}

/** Returns the current memory of a process in MB. */
export function readMemoryMb(pid: number): number {
  const status = Deno.readTextFileSync(`/proc/${pid}/status`);
  return Number(/VmRSS:\s+(\d+)/.exec(status)?.[1]) / 1024;
}

/** Returns the peak memory of a process in MB. */
export function readPeakMemoryMb(pid: number): number {
  const status = Deno.readTextFileSync(`/proc/${pid}/status`);
  return Number(/VmHWM:\s+(\d+)/.exec(status)?.[1]) / 1024;
}

/** Returns the bytes that a running process has sent to the disk. The kernel counts whole pages. */
export function readWrittenBytes(pid: number): number {
  return Number(/^write_bytes: (\d+)/m.exec(Deno.readTextFileSync(`/proc/${pid}/io`))?.[1]);
}

/** Returns the context switches of all current threads of a process. In an idle process, each one ends a wake-up. */
export function readContextSwitches(pid: number): number {
  let switches = 0;
  for (const { name } of Deno.readDirSync(`/proc/${pid}/task`)) {
    const status = Deno.readTextFileSync(`/proc/${pid}/task/${name}/status`);
    for (const [, count] of status.matchAll(/ctxt_switches:\s+(\d+)/g)) switches += Number(count);
  }
  return switches;
}
