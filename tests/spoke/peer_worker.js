/** A worker that doubles numbers for its parent. */
import { reply, Spoke } from "../../lib/spoke/mod.ts";

const spoke = new Spoke(self);
spoke.addEventListener("double", (event) => reply(spoke, event, 2 * event.detail));
