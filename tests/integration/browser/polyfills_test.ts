/// <reference lib="dom" />
/** Libraries that replace a browser's `EventSource` add parameters of their own to a stream's URL. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../lib/backends/mod.ts";
import { createHubHandler } from "../../../lib/servers/hub/mod.ts";
import { until } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { installPolyfills } from "../runtimes.ts";
import { startBrowser } from "./browser.ts";

/** The file of each library, the expression that opens a stream with it, and whether it outlasts a proxy's 502. */
const LIBRARIES = [
  ["event-source-polyfill", "src/eventsource.js", "new EventSourcePolyfill(url)", false],
  ["eventsource-polyfill", "dist/eventsource.js", "new PolyfilledEventSource(url)", false],
  [
    "reconnecting-eventsource",
    "dist/ReconnectingEventSource.min.js",
    "new ReconnectingEventSource(url, { max_retry_time: 100 })",
    true,
  ],
] as const;

for (const [name, file, open, outlasts502] of LIBRARIES) {
  Deno.test(`${name} resumes after a restart of the hub`, async () => {
    using directory = temporaryDirectory();
    await using bus = await openRawBus(`sqlite:${directory.path}/bus.db`);
    const options = { anonymous: true, onRefused: (reason: string) => refusals.push(reason) } as const;
    const refusals: string[] = [];
    await using first = await createHubHandler(bus, options);
    await using second = await createHubHandler(bus, options);
    const handlers: ((request: Request) => Response | Promise<Response>)[] = [
      first,
      ...outlasts502 ? [() => new Response(null, { status: 502 })] : [],
    ];
    await using server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, (request) => {
      if (!request.url.includes("/sub/")) return new Response("", { headers: { "content-type": "text/html" } });
      return (handlers.shift() ?? second)(request);
    });
    await using browser = await startBrowser();
    const page = await browser.newPage();
    await page.goto(`http://127.0.0.1:${server.addr.port}/`);
    // Without this prefix, eventsource-polyfill leaves the browser's own class in place.
    await page.addScriptTag({ content: 'var _eventSourceImportPrefix = "Polyfilled";' });
    await page.addScriptTag({ path: `${installPolyfills()}/${name}/${file}` });
    await page.addScriptTag({
      content: `const url = location.origin + "/sub/answer?replay=all";
        ${open}.addEventListener("message", ({ data }) => document.body.append(JSON.parse(data).payload));`,
    });
    const awaitText = (end: string) =>
      until(`the text ${end}`, async () => {
        assert.deepEqual(refusals, []);
        return (await page.textContent("body"))?.endsWith(end) === true;
      });
    await bus.publish("answer", "a");
    await awaitText("a");

    await first.close();
    for (const payload of ["b", "c"]) await bus.publish("answer", payload);
    await awaitText("c");
    assert.equal(await page.textContent("body"), "abc");
  });
}
