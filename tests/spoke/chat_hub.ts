/** A hub with users whose rights differ, for the tests of presence and history. */
import { serveHub, Tokens } from "../../lib/servers/hub/mod.ts";
import { Spoke } from "../../lib/spoke/mod.ts";
import type { RawBus } from "../../lib/backends/mod.ts";
import { freePort } from "../support/ports.ts";

/** Each token is the name of its user. */
export const TOKENS = "ana ana sub=>\nbob bob sub=chat:garden sub=__presence\ncat cat sub=chat:*\n";

/** Starts the hub. It closes with its clients and its bus. */
export async function startChatHub(bus: RawBus) {
  const stack = new AsyncDisposableStack();
  stack.use(bus);
  const options = { port: await freePort(), dashboard: false, tokens: await Tokens.parse(TOKENS) };
  let hub = await serveHub(bus, options);
  stack.defer(() => hub.close());
  const url = hub.url.replace("http", "ws");
  return {
    bus,
    url,
    get: (token: string, path: string) => fetch(hub.url + path, { headers: { authorization: `Bearer ${token}` } }),
    connect: (token: string) => stack.use(new Spoke(url, { token })),
    changeTokens: async (text: string) => await hub.changeTokens(await Tokens.parse(text)),
    stop: () => hub.close(),
    async restart() {
      hub = await serveHub(bus, options);
    },
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}
