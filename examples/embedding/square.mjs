/** A thread of pool.mjs. It answers each number with its square. */
import { parentPort } from "node:worker_threads";
import { Spoke } from "@ollie/ollie/spoke";

const spoke = new Spoke(parentPort);
await spoke.work("squares", "square", ({ detail }) => detail ** 2, { reply: true }).ready;
await spoke.publish("started");
