/**
 * Prepares a bus that other users can change, under Landlock, and reports the rules that the server's worker must apply
 * to itself. The main thread stays free, and so do the commands that it starts.
 *
 * @module
 */
import { caller } from "../../platform/files/trust.ts";
import { reportFailure } from "../output/failure.ts";
import { setUpLog } from "../output/log.ts";
import { prepareBus, type PreparedBus } from "./prepare_bus.ts";
import type { StartMessage } from "./worker.ts";
import { confineIfExposed, listWrittenFiles } from "./written_files.ts";

/** The only message to this thread. */
export type PreparationRequest = Pick<StartMessage<unknown>, "commandName" | "logFormat" | "caller"> & {
  readonly address: string;
};

/** The only report of this thread: the bus, or the exit status after a failure. */
export type PreparationReport = PreparedBus | number;

globalThis.addEventListener("message", async (event) => {
  if (!(event instanceof MessageEvent)) return;
  const { commandName, logFormat, address, caller: user }: PreparationRequest = event.data;
  const report = (report: PreparationReport) => event.ports[0].postMessage(report);
  Object.assign(caller, user);
  setUpLog(commandName, logFormat);
  try {
    const rules = await confineIfExposed(listWrittenFiles(address, { creates: true }));
    report({ ...await prepareBus(address, commandName), rules });
  } catch (error) {
    report(reportFailure(commandName, error));
  }
});
