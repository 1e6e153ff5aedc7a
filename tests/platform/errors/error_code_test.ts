/** An error has the same code through every interface. */
import { createPublicError, ERROR_CODES, parseErrorCode } from "../../../lib/platform/errors/bus_error.ts";
import { Reason } from "../../../lib/protocols/mqtt/reason.ts";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { MemoryBus, openRawBus } from "../../../lib/backends/mod.ts";
import { serve } from "../../servers/ninep/transcript.ts";
import assert from "node:assert/strict";

for (const code of Object.keys(ERROR_CODES).flatMap((key) => parseErrorCode(key) ?? [])) {
  Deno.test(`a failed publish has the code ${code} through a WebSocket, HTTP and 9P2000`, async () => {
    const { retryable, http } = ERROR_CODES[code];
    await using bus = new MemoryBus();
    bus.publish = () => Promise.reject(createPublicError(code, "it went wrong"));
    await using ninep = serve(bus);
    await using hub = await serveHub(bus, { port: 0, log: () => {} });
    for (const address of [hub.url.replace("http", "ws"), `unix:${ninep.path}`]) {
      await using remote = await openRawBus(address);
      await assert.rejects(remote.publish("color", "red"), { code, retryable, message: /: it went wrong$/ });
    }
    const response = await fetch(`${hub.url}/pub/color`, { method: "POST", body: "red" });
    assert.deepEqual([await response.text(), response.status, response.headers.get("ollie-error-code")], [
      "it went wrong\n",
      http,
      code,
    ]);
  });
}

Deno.test("a replay of a bus without storage is unsupported through every interface", async () => {
  await using bus = new MemoryBus();
  await using ninep = serve(bus);
  await using hub = await serveHub(bus, { port: 0 });
  for (const address of ["mem:", hub.url.replace("http", "ws"), `unix:${ninep.path}`]) {
    await using remote = await openRawBus(address);
    await assert.rejects(async () => {
      await using events = remote.subscribe("color", { from: "start" });
      await events[Symbol.asyncIterator]().next();
    }, { code: "unsupported", retryable: false });
  }
});

Deno.test("the reference lists the values of each code", () => {
  const page = Deno.readTextFileSync(new URL("../../../docs/errors.md", import.meta.url)).replace(/ +/g, " ");
  for (const [code, { retryable, http, errno, mqtt, exit }] of Object.entries(ERROR_CODES)) {
    const values = [retryable ? "yes" : "no", http, errno, `0x${Reason[mqtt].toString(16)}`, exit];
    assert.match(page, new RegExp(`^\\| \`${code}\` \\|[^|]+\\| ${values.join(" \\| ")} \\|$`, "m"));
  }
});
