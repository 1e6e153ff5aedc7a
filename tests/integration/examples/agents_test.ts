/** The scripts of examples/agents run, and its page shows an answer in a real browser. */
import assert from "node:assert/strict";
import { installOllie, shell, startListening, succeed } from "../../support/ollie.ts";
import { freePort } from "../../support/ports.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { createProjectDirectory } from "../../support/page.ts";
import { startBrowser } from "../browser/browser.ts";
import { copyExample } from "../packages/npm_project.ts";

Deno.test("the scripts for agents wait for a state, and show an approver no expired request", async () => {
  using directory = temporaryDirectory();
  const cwd = createProjectDirectory(directory.path);
  copyExample("agents", cwd);
  installOllie(`${directory.path}/bin`);
  const env = { PATH: `${directory.path}/bin:${Deno.env.get("PATH")}` };
  const { code, stdout, stderr } = await shell("sh state.sh && sh approval.sh", { cwd, env });
  assert.equal(code, 0, stderr);
  assert.equal(stdout, "the agent is busy\nthe agent is idle\nrm -rf build: no\nmake test: yes\n");
  assert.deepEqual(stderr.match(/(?<=is asked about ).*/g), ["make test"]);
});

Deno.test("the page for agents shows each token once and as text, also after a reload", async () => {
  using directory = temporaryDirectory();
  const bus = `sqlite:${directory.path}/agents.db`;
  const port = await freePort();
  const cwd = createProjectDirectory(directory.path);
  copyExample("agents", cwd, { 8080: port });
  await using site = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, () => {
    return new Response(Deno.readTextFileSync(`${cwd}/index.html`), { headers: { "content-type": "text/html" } });
  });
  const origin = `http://localhost:${site.addr.port}`;
  await using _hub = (await startListening("hub", ["--listen", `${port}`, "--allow-origin", origin, bus])).running;
  await using browser = await startBrowser();
  const tab = await browser.newPage();

  async function publishTokens(): Promise<void> {
    assert.equal((await shell("sh answer.sh", { cwd })).code, 0);
  }

  let expected = "";
  async function expectAdded(text: string): Promise<void> {
    expected += text;
    await tab.waitForFunction(`answer.textContent.length >= ${expected.length}`);
    assert.equal(await tab.locator("#answer").textContent(), expected);
  }

  await tab.goto(origin);
  await publishTokens();
  await expectAdded("Version 1.10");
  await Promise.all([tab.reload(), publishTokens()]);
  await expectAdded("Version 1.10");

  await succeed("pub", "-d", " <b>text</b>\n", bus, "session.s1.answer.1");
  await expectAdded(" <b>text</b>\n");
});
