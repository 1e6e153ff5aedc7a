/** The chat of docs/guides/chat.md, with the page and the commands that it shows. */
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { startHub } from "../../servers/hub/running_hub.ts";
import { shell } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { parseExamples } from "../../support/page.ts";
import { startBrowser } from "./browser.ts";

const GUIDE = "docs/guides/chat.md";

async function say(tab: Page, text: string): Promise<void> {
  await tab.getByLabel("Message").fill(text);
  await tab.getByText("Send").click();
}

/** Waits for the last of some messages, and checks that the tab has no others. */
async function shows(tab: Page, ...messages: string[]): Promise<void> {
  await tab.locator("li").nth(messages.length - 1).waitFor();
  assert.deepEqual(await tab.locator("li").allTextContents(), messages);
}

Deno.test("the guide to the chat has fewer than 80 lines", () => {
  assert(Deno.readTextFileSync(GUIDE).split("\n").length < 80);
});

Deno.test("the chat of the guide works in a browser", async (t) => {
  const [{ code: commands }, , { code: html }] = parseExamples(GUIDE);
  using directory = temporaryDirectory();
  assert.equal((await shell(commands, { cwd: directory.path })).code, 0);
  const readToken = (name: string) => Deno.readTextFileSync(`${directory.path}/${name}.token`).trim();
  let port = 0;
  await using site = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, () => {
    return new Response(html.replaceAll("8080", `${port}`), { headers: { "content-type": "text/html" } });
  });
  const origin = `http://localhost:${site.addr.port}`;
  const args = ["--tokens", `${directory.path}/tokens`, "--allow-origin", origin];
  await using hub = await startHub(`${directory.path}/bus`, { args });
  port = hub.port;
  await using browser = await startBrowser();
  const join = async (token: string, room: string) => {
    const tab = await browser.newPage();
    await tab.goto(origin);
    await tab.getByLabel("Token").fill(token);
    await tab.getByLabel("Room").fill(room);
    await tab.getByText("Join").click();
    return tab;
  };
  const ann = await join(readToken("ann"), "kitchen");

  await t.step("a member sees the history of a room, then new messages", async () => {
    await say(ann, "<b>tea?</b>");
    await shows(ann, "ann: <b>tea?</b>");
    const bob = await join(readToken("bob"), "kitchen");
    await shows(bob, "ann: <b>tea?</b>");
    await say(bob, "yes");
    for (const tab of [ann, bob]) await shows(tab, "ann: <b>tea?</b>", "bob: yes");
  });

  await t.step("an outsider cannot read a room", async () => {
    for (const room of ["kitchen", "*"]) {
      const eve = await join(readToken("eve"), room);
      await eve.getByRole("alert").getByText("eve may not subscribe").waitFor();
      assert.equal(await eve.locator("li").count(), 0);
    }
  });

  await t.step("a client can neither write to a foreign room nor forge an author", async () => {
    const eve = await join(readToken("eve"), "garden");
    const answers = await eve.evaluate(([url, token]) => {
      const socket = new WebSocket(url, ["ollie.v1", `ollie.token.${token}`]);
      const forged = { type: "chat", payload: "I am Ann", headers: { "published-by": "ann" } };
      socket.onopen = () => ["kitchen", "garden"].forEach((id) => socket.send(JSON.stringify({ ...forged, id })));
      return new Promise<string>((resolve) => socket.onmessage = ({ data }) => resolve(data));
    }, [hub.url, readToken("eve")]);
    assert.match(answers, /eve may not publish \\"chat:kitchen/);
    await shows(eve, "eve: I am Ann");
    await say(ann, "quiet here");
    await shows(ann, "ann: <b>tea?</b>", "bob: yes", "ann: quiet here");
  });

  await t.step("a wrong token is reported", async () => {
    const stranger = await join("wrong", "kitchen");
    await stranger.getByRole("alert").getByText("the hub does not accept the token").waitFor();
  });

  await t.step("a token that is too long is reported, although the browser hides the hub's answer", async () => {
    const member = await join("t".repeat(70_000), "kitchen");
    await member.getByRole("alert").getByText("the token is too long").waitFor();
  });
});
