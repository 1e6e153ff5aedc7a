/** examples/node-service runs from the npm package in Node and Bun, with its page in a browser. */
import assert from "node:assert/strict";
import { dirname } from "node:path";
import { openBus } from "../../../mod.ts";
import { until, within } from "../../support/deadline.ts";
import { Running } from "../../support/ollie.ts";
import { freePort } from "../../support/ports.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { startBrowser } from "../browser/browser.ts";
import { copyExample, installExample, PATH_WITH_NODE } from "../packages/npm_project.ts";
import { RUNTIMES } from "../runtimes.ts";
import { createProjectDirectory } from "../../support/page.ts";

const HOUR_MS = 3_600_000;

Deno.test("the example service for Node runs", async (t) => {
  using directory = temporaryDirectory();
  const project = await installExample("node-service", directory.path);
  await using browser = await startBrowser();

  await t.step("npm start serves the page and the dashboard", async () => {
    const port = await freePort();
    copyExample("node-service", project, { 3000: port });
    // `timeout` passes a signal on to all processes that npm has started, as Ctrl-C does.
    const command = ["timeout", "600", "npm", "start", "--silent"];
    await using service = new Running(["env", "-C", project, `PATH=${PATH_WITH_NODE}`, ...command]);
    try {
      assert.equal(await service.stdout.next() ?? await service.stderr.rest(), `open http://127.0.0.1:${port}/`);
      for (const path of ["", "bus/"]) {
        const response = await fetch(`http://127.0.0.1:${port}/${path}`, { headers: { accept: "text/html" } });
        assert.match(await response.text(), /^<!doctype/i);
      }
    } finally {
      service.signal("SIGINT");
      await within(service.status, "the end of the service");
    }
  });

  for (const [runtime, executable] of Object.entries(RUNTIMES)) {
    await t.step(`in ${runtime}, it invoices orders, and reminds only of one that is not paid`, async () => {
      const home = createProjectDirectory(project);
      const port = await freePort();
      async function startService(remindAfterMs: number): Promise<Running> {
        copyExample("node-service", home, { 3000: port, "10_000": remindAfterMs });
        const service = new Running(["env", "-C", home, executable, "server.ts"]);
        assert.equal(await service.stdout.next() ?? await service.stderr.rest(), `open http://127.0.0.1:${port}/`);
        return service;
      }

      await using first = await startService(HOUR_MS);
      await using bus = await openBus(`sqlite:${dirname(home)}/service.db`);
      await using tab = await browser.newPage();
      await tab.goto(`http://127.0.0.1:${port}/`);
      await tab.getByRole("button", { name: "Order" }).click();
      await tab.getByText("order.invoiced").waitFor();
      assert.equal((await bus.later.list()).length, 1);
      await tab.getByRole("button", { name: "Pay" }).click();
      await until("no reminder", async () => (await bus.later.list()).length === 0);
      await bus.close();
      first.signal("SIGINT");
      assert.equal((await within(first.status, "the end of the service")).code, 0);

      await using _second = await startService(200);
      await tab.getByRole("button", { name: "Order" }).click();
      await tab.getByText("order.overdue").waitFor();
      await tab.getByText("order.invoiced").nth(1).waitFor();
      const types = (await tab.getByRole("listitem").allTextContents()).map((line) => line.split(/[. ]/)[1]);
      assert.deepEqual(types.sort(), ["invoiced", "invoiced", "overdue", "paid", "placed", "placed"]);
    });
  }
});
