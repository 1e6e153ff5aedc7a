/** A Spoke in a worker, with a Spoke or a Hub in its parent, in Deno, Node and Chromium. */
import assert from "node:assert/strict";
import { bundle } from "../../../tools/release/browser_bundle.ts";
import { Running } from "../../support/ollie.ts";
import { startBrowser } from "../browser/browser.ts";
import { node } from "../runtimes.ts";

const PROGRAMS = "tests/integration/spoke/threads";

const RESULTS = {
  lateWorker: ["early", "12", "12"],
  lateParent: ["early", 42],
  ownMessages: ["event", "echo"],
  parentCloses: ["closed", "echo"],
  workerCloses: [1, 2, 3, "unavailable", "echo"],
  workerIsMissing: "unavailable",
  workerThrows: "unavailable",
  workerExits: "timeout",
  hubCloses: ["42", "echo"],
  workerLeavesHub: "echo",
  workerAbandonsJob: "lamp",
};

function formatResults(differences: Partial<Record<keyof typeof RESULTS, unknown>>): string[] {
  return Object.entries({ ...RESULTS, ...differences }).map(([name, result]) => `${name} ${JSON.stringify(result)}`);
}

const RUNTIMES = [
  ["Deno", [Deno.execPath(), "run", "--allow-read"], {}],
  ["Node", [node], { workerExits: ["unavailable", "unavailable"] }],
] as const;

for (const [name, command, differences] of RUNTIMES) {
  Deno.test(`a worker in ${name} exchanges events with its parent, and the process exits by itself`, async () => {
    await using program = new Running([...command, `${PROGRAMS}/scenarios.mjs`]);
    for (const line of formatResults(differences)) {
      assert.equal(await program.stdout.next() ?? await program.stderr.rest(), line);
    }
    assert.equal((await program.status).code, 0);
  });
}

Deno.test("a worker in Chromium exchanges events with its page", async () => {
  await using server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, async ({ url }) => {
    const { pathname } = new URL(url);
    if (pathname === "/") return new Response("<!doctype html>", { headers: { "content-type": "text/html" } });
    if (!["/scenarios.mjs", "/worker.mjs"].includes(pathname)) return new Response(null, { status: 404 });
    const script = await bundle(PROGRAMS + pathname, "--external:node:*");
    return new Response(script, { headers: { "content-type": "text/javascript", "cache-control": "max-age=600" } });
  });
  await using browser = await startBrowser();
  const page = await browser.newPage();
  const lines: string[] = [];
  page.on("console", (message) => message.type() === "log" && lines.push(message.text()));
  await page.goto(`http://127.0.0.1:${server.addr.port}/`);
  await page.evaluate('import("/scenarios.mjs")');
  // In a browser, a worker outlives an uncaught exception.
  assert.deepEqual(lines, formatResults({ workerThrows: "published", workerAbandonsJob: "needs SQLite" }));
});
