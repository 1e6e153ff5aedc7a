/// <reference lib="dom" />
/** A browser opens six connections to a host over HTTP/1.1, and each `EventSource` keeps one. */
import assert from "node:assert/strict";
import { temporaryDirectory } from "../../support/temporary.ts";
import { certificate } from "../../support/certificate.ts";
import { startBrowser, startHub } from "./browser.ts";

Deno.test("a page with eight EventSources can still publish, over HTTP/2", async () => {
  using directory = temporaryDirectory();
  const [cert, key] = await certificate(directory.path, "hub");
  const { hub, url } = await startHub("--listen", "127.0.0.1:0", "--cert", cert, "--key", key);
  await using _ = hub;
  await using browser = await startBrowser("--ignore-certificate-errors");
  const page = await browser.newPage();
  await page.goto(`${url}/healthz`);
  const heard = await page.evaluate(async () => {
    const sources = Array.from({ length: 8 }, (_, n) => new EventSource(`/sub/n.${n}`));
    await Promise.all(sources.map((source) => new Promise((resolve) => source.onopen = resolve)));
    const payloads = sources.map((source) =>
      new Promise((resolve) => source.onmessage = ({ data }) => resolve(JSON.parse(data).payload))
    );
    for (const n of sources.keys()) await fetch(`/pub/n.${n}`, { method: "POST", body: `${n}` });
    // The hub takes WebSockets beside them.
    await new Promise((resolve) => new WebSocket(`wss://${location.host}/`).onopen = resolve);
    const [navigation] = performance.getEntriesByType("navigation");
    return { payloads: await Promise.all(payloads), protocol: navigation.toJSON().nextHopProtocol };
  });
  assert.deepEqual(heard, { payloads: [..."01234567"], protocol: "h2" });
});
