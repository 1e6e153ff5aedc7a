// The worker of scenarios.mjs, for Deno, Node and browsers.
import { reply, Spoke } from "../../../../lib/spoke/mod.ts";

const port = "postMessage" in globalThis ? self : (await import("node:worker_threads")).parentPort;
const started = Promise.withResolvers();

const commands = {
  connect: started.resolve,
  echo: () => port.postMessage({ said: "echo" }),
  close: () => spoke.close().then(() => port.postMessage({ said: "closed" })),
  exit: () => port === globalThis ? close() : globalThis.process.exit(),
  release: () => port.removeEventListener("message", runCommand),
  crash() {
    throw new Error("broken");
  },
  async finish() {
    for (const count of [1, 2, 3]) spoke.publish("last", count);
    await spoke.close();
  },
  hold() {
    spoke.work("group", "task", ({ signal }) => {
      port.postMessage({ said: "holding" });
      return new Promise((resolve) => signal.addEventListener("abort", resolve));
    }, { closeTimeoutMs: 0 }).closed.catch(() => {});
  },
};

function runCommand({ data }) {
  commands[data.command]?.();
}

// This listener consumes the messages that come before the Spoke exists.
port.addEventListener("message", runCommand);
port.postMessage({ said: "loaded" });
await started.promise;

const spoke = new Spoke(port);
spoke.addEventListener("ping", ({ detail }) => spoke.publish("pong", detail));
spoke.addEventListener("double", (event) => reply(spoke, event, 2 * event.detail));
spoke.addEventListener("__disconnected", () => port.postMessage({ said: "disconnected" }));
spoke.publish("hello", "early").catch(() => {});
port.postMessage({ said: "created" });
