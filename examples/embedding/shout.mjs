/** The worker of pair.mjs. It answers each text in capitals. */
import { reply, Spoke } from "@ollie/ollie/spoke";

const spoke = new Spoke(self);
// Events wait only until this Spoke exists, so add its listeners before any await.
spoke.addEventListener("shout", (event) => reply(spoke, event, event.detail.toUpperCase()));
