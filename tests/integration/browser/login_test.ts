/** The login of a page. */
import assert from "node:assert/strict";
import { hubWithTokens } from "../../servers/hub/hub_process.ts";
import { freePort } from "../../support/ports.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { startBrowser } from "./browser.ts";

Deno.test("an EventSource and an image use the login of their page, also after a restart of the hub", async () => {
  using directory = temporaryDirectory();
  const listen = ["--listen", `127.0.0.1:${await freePort()}`];
  let hub = await hubWithTokens(directory.path, ...listen);
  const { url } = hub;
  const browser = await startBrowser();
  try {
    const page = await browser.newPage();
    await page.goto(url);
    const isLoggedIn = await page.evaluate(async () => {
      const { status } = await fetch("login", { method: "POST", headers: { authorization: "Bearer s3cret" } });
      return status === 204 && document.cookie === "";
    });
    assert(isLoggedIn);
    const publish = (topic: string, type: string, body: string) =>
      fetch(`${url}/pub/${topic}`, {
        method: "POST",
        body,
        headers: { authorization: "Bearer s3cret", "content-type": type },
      })
        .then((response) => response.body?.cancel());
    await publish("icon", "image/svg+xml", '<svg xmlns="http://www.w3.org/2000/svg" width="7" height="7"/>');
    const width = await page.evaluate(async () => {
      const image = new Image();
      image.src = "last/icon";
      await image.decode();
      return image.naturalWidth;
    });
    assert.equal(width, 7);

    await page.evaluate(async () => {
      const events = new EventSource("sub/color");
      events.onmessage = ({ data }) => document.title = JSON.parse(data).payload;
      await new Promise((resolve) => events.onopen = resolve);
    });
    await publish("color", "text/plain", "red");
    await page.waitForFunction(() => document.title === "red");
    hub.running.signal("SIGTERM");
    await hub.running.status;
    await hub[Symbol.asyncDispose]();
    hub = await hubWithTokens(directory.path, ...listen);
    await publish("color", "text/plain", "green");
    await page.waitForFunction(() => document.title === "green");
  } finally {
    await browser.close();
    await hub[Symbol.asyncDispose]();
  }
});
