/**
 * Starts the worker of a server under Landlock. The worker inherits the confinement of this thread. The main thread
 * stays free, and so do the commands that it starts.
 *
 * A server needs that on a bus that other users can change. WORKAROUND(Deno 2.9.6): In an executable, each server needs
 * it, since Deno checks no permission when it loads a module there, and `registerHooks` can name any file as a module.
 * Deno 2.9.8 adds that check. This case can go once the tests of the sandbox pass without it on a newer executable.
 *
 * @module
 */
import { caller } from "../../platform/files/trust.ts";
import { cacheProxyVariables } from "../../platform/network/proxy.ts";
import { hasPermission } from "../../platform/runtime/system.ts";
import { reportFailure } from "../output/failure.ts";
import { setUpLog } from "../output/log.ts";
import { restrictAccess } from "./landlock.ts";
import { launchWorker, type WorkerLaunch } from "./launch.ts";
import { listRuntimeFiles } from "./runtime_files.ts";
import { confineIfExposed, listWrittenFiles } from "./written_files.ts";

/** Confines this thread if it can, and returns whether it has. A server on a private bus also starts without that. */
function confineToBus(files: readonly string[]): boolean {
  return caller.isConfined ??
    (Deno.build.os === "linux" && hasPermission("ffi") && restrictAccess(files, listRuntimeFiles()));
}

globalThis.addEventListener("message", async (event) => {
  if (!(event instanceof MessageEvent)) return;
  const launch: WorkerLaunch = event.data;
  const { commandName, served, proxies, logFormat } = launch.message;
  Object.assign(caller, launch.message.caller);
  cacheProxyVariables(proxies);
  setUpLog(commandName, logFormat);
  try {
    await confineIfExposed(listWrittenFiles(served.address, { creates: true }));
    await launchWorker(launch, [...event.ports], confineToBus);
  } catch (error) {
    event.ports[0].postMessage({ ended: reportFailure(commandName, error) });
  }
});
