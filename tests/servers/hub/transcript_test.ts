/** Plays the transcript of the hub's protocol, whose first lines explain its notation. */
import assert from "node:assert/strict";
import { temporaryDirectory } from "../../support/temporary.ts";
import { LocalHub } from "./local_hub.ts";
import { OPCODE, RawWebSocket } from "./raw_websocket.ts";

const STEPS = Deno.readTextFileSync(new URL("transcripts/version-1.txt", import.meta.url))
  .replace(/x\{(\d+)\}/g, (_, count) => "x".repeat(Number(count)))
  .split(/\n(?!\|)/)
  .filter((step) => step !== "" && !step.startsWith("#"));

const JSON_STRING = /"(?:[^"\\]|\\.)*"/g;

/** Fills in the placeholders of an expected line. A new name takes the string at its place in the actual line. */
function fillPlaceholders(expected: string, names: Map<string, string>, actual = ""): string {
  const strings = actual.matchAll(JSON_STRING);
  return expected.replace(JSON_STRING, (text) => {
    const found = strings.next().value?.[0] ?? text;
    if (text.startsWith('"$') && !names.has(text)) names.set(text, found);
    return text === '"..."' ? found : names.get(text) ?? text;
  });
}

for (const transport of ["deno", "ws"] as const) {
  Deno.test(`a hub on the transport ${transport} follows the transcript of version 1`, async () => {
    using directory = temporaryDirectory();
    await using hub = await LocalHub.start(`sqlite:${directory.path}/bus.db`, { transport });
    using clients = new DisposableStack();
    const names = new Map<string, string>();
    const unread: string[] = [];
    let client: RawWebSocket | undefined;
    for (const step of STEPS) {
      const text = step.slice(2).replaceAll("\n| ", "\n");
      if (step === "connect") {
        client = clients.use(await RawWebSocket.connect(hub.port));
      } else if (step.startsWith("> ")) {
        await client?.send({ opcode: OPCODE.text, payload: fillPlaceholders(text, names) });
      } else {
        assert(client !== undefined && step.startsWith("< "), step);
        if (unread.length === 0) unread.push(...(await client.text()).split("\n"));
        const line = unread.shift();
        assert.equal(line, fillPlaceholders(text, names, line));
      }
    }
    assert.deepEqual([unread, await client?.settled()], [[], []]);
  });
}
