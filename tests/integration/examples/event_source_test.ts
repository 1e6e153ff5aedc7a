/** The page of examples/event-source in a browser. `browser/engines_test.ts` checks how it reconnects. */
import { freePort } from "../../support/ports.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { startBrowser } from "../browser/browser.ts";
import { copyExample } from "../packages/npm_project.ts";
import { startExample } from "./served_page.ts";

Deno.test("the page without a library shows the last event, and then the event that it publishes", async () => {
  using directory = temporaryDirectory();
  const ports = { 8080: await freePort(), 3000: await freePort() };
  copyExample("event-source", directory.path, ports);
  await using _example = await startExample("event-source", directory.path, ports);
  await using browser = await startBrowser();
  const tab = await browser.newPage();
  await tab.goto(`http://localhost:${ports[3000]}/`);
  await tab.getByText("sensor.1: 21.5").waitFor();
  await tab.getByText("Reset").click();
  await tab.getByText("sensor.1: 0", { exact: true }).waitFor();
});
