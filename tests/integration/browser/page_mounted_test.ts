/** The dashboard of a hub that a program has mounted under a prefix, in a real browser. */
import { createHubHandler, Tokens } from "../../../lib/servers/hub/mod.ts";
import { openRawBus } from "../../../lib/backends/mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { logIn, startBrowser, Tabs } from "./browser.ts";
import { tailIs } from "./page_parts.ts";

for (const [path, otherPath] of [["/api/bus", "/api/bus/"], ["/api/bus/", "/api/bus"]]) {
  Deno.test(`the dashboard works in a framework that redirects ${otherPath} to ${path}`, async () => {
    using directory = temporaryDirectory();
    await using bus = await openRawBus(`sqlite:${directory.path}/bus.db`);
    const tokens = await Tokens.parse("s3cret ann all");
    await using hub = await createHubHandler(bus, { prefix: path, tokens, dashboard: true });
    await using server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, (request, info) => {
      const isRedirected = new URL(request.url).pathname === otherPath;
      return isRedirected ? Response.redirect(new URL(path, request.url), 308) : hub(request, info);
    });
    await using browser = await startBrowser();
    await using tabs = await Tabs.of(browser, `http://127.0.0.1:${server.addr.port}${otherPath}`);
    tabs.expectStatus(401);
    const page = await tabs.open();
    await logIn(page, "s3cret");
    await bus.publish("color", "red");
    await tailIs(page, ["color red"]);
    await page.getByRole("button", { name: /1 client/ }).click();
    await page.getByRole("rowheader", { name: "ann" }).waitFor();
  });
}
