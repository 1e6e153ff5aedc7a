/** Python's `requests` reads a text without a charset as Latin-1, and ends a line at each of Unicode's separators. */
import assert from "node:assert/strict";
import { startServers } from "../../../support/all_servers.ts";
import { shell } from "../../../support/ollie.ts";
import { PYTHON } from "../../../support/page.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const TEXT = "22 °C ✅ a\u0085b\u2028c";

/** Publishes its text, and prints what each route returns of it. */
const PROGRAM = `
import json, sys, requests
hub, ntfy = sys.argv[1:]
requests.post(f"{hub}/pub/a", ${JSON.stringify(TEXT)}.encode(), headers={"Content-Type": "text/plain"})
def read(url, field):
    lines = requests.get(url, stream=True).iter_lines(decode_unicode=True)
    return [json.loads(line.removeprefix("data: "))[field] for line in lines if f'"{field}"' in line]
print(json.dumps([
    *read(f"{hub}/sub/a?replay=all&until=now", "payload"),
    *read(f"{hub}/sub/a?replay=all&until=now&format=ndjson", "payload"),
    requests.get(f"{hub}/last/a").text,
    requests.post(f"{hub}/work/g?filter=a").text,
    *read(f"{ntfy}/a/json?poll=1", "message"),
    *read(f"{ntfy}/a/sse?poll=1", "message"),
]))
`;

Deno.test("requests reads a text as it was published, from each route", async () => {
  using directory = temporaryDirectory();
  await using servers = await startServers(`sqlite:${directory.path}/bus.db`);
  const { stdout, stderr } = await shell(`${PYTHON} - ${servers.hub} ${servers.ntfy}`, { stdin: PROGRAM });
  assert.equal(stderr, "");
  assert.deepEqual(JSON.parse(stdout), Array(6).fill(TEXT));
});
