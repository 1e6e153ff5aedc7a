/** Counts the tasks that wait for a turn of their account. Importing this module starts the count. */
import { FairQueue } from "../../lib/platform/async/fair_share.ts";

let waitingCount = 0;

const { wait } = FairQueue.prototype;
FairQueue.prototype.wait = function () {
  const turn = wait.call(this);
  waitingCount++;
  turn.then(() => waitingCount--);
  return turn;
};

/** Whether a task waits for its turn. It does so even after its server has closed. */
export function hasWaitingTurns(): boolean {
  return waitingCount > 0;
}
