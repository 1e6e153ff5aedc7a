/**
 * Starts the worker of a server on a bus that other users can change. The worker inherits the confinement of this
 * thread. The main thread stays free, and so do the commands that it starts.
 *
 * @module
 */
import { caller } from "../../platform/files/trust.ts";
import { reportFailure } from "../output/failure.ts";
import { setLogFormat } from "../output/log.ts";
import { launchWorker, type WorkerLaunch } from "./launch.ts";
import { confineIfExposed, listWrittenFiles } from "./written_files.ts";

globalThis.addEventListener("message", async (event) => {
  if (!(event instanceof MessageEvent)) return;
  const launch: WorkerLaunch = event.data;
  const { commandName, served, logFormat } = launch.message;
  Object.assign(caller, launch.message.caller);
  setLogFormat(logFormat);
  try {
    await confineIfExposed(listWrittenFiles(served.address, { creates: true }));
    await launchWorker(launch, [...event.ports]);
  } catch (error) {
    event.ports[0].postMessage({ ended: reportFailure(commandName, error) });
  }
});
