/** The chat of examples/chat, started by the command of its README, in a browser. */
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { freePort } from "../../support/ports.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { startBrowser } from "../browser/browser.ts";
import { copyExample } from "../packages/npm_project.ts";
import { startExample } from "./served_page.ts";

async function say(tab: Page, text: string): Promise<void> {
  await tab.getByLabel("Message").fill(text);
  await tab.getByText("Send").click();
}

/** Waits for the last of some messages, and checks that the tab has no others. */
async function shows(tab: Page, ...messages: string[]): Promise<void> {
  await tab.locator("li").nth(messages.length - 1).waitFor();
  assert.deepEqual(await tab.locator("li").allTextContents(), messages);
}

Deno.test("the chat works in a browser", async (t) => {
  using directory = temporaryDirectory();
  const ports = { 8080: await freePort(), 3000: await freePort() };
  copyExample("chat", directory.path, ports);
  await using example = await startExample("chat", directory.path, ports);
  const tokens = Object.fromEntries((await example.stdout.take(3)).map((line = "") => line.split(": ")));
  const origin = `http://localhost:${ports[3000]}`;
  await using browser = await startBrowser();
  const join = async (token: string, room: string) => {
    const tab = await browser.newPage();
    await tab.goto(origin);
    await tab.getByLabel("Token").fill(token);
    await tab.getByLabel("Room").fill(room);
    await tab.getByText("Join").click();
    return tab;
  };
  const ann = await join(tokens.ann, "kitchen");

  await t.step("a member sees the history of a room, then new messages", async () => {
    await say(ann, "<b>tea?</b>");
    await shows(ann, "ann: <b>tea?</b>");
    const bob = await join(tokens.bob, "kitchen");
    await shows(bob, "ann: <b>tea?</b>");
    await say(bob, "yes");
    for (const tab of [ann, bob]) await shows(tab, "ann: <b>tea?</b>", "bob: yes");
  });

  await t.step("an outsider cannot read a room", async () => {
    for (const room of ["kitchen", "*"]) {
      const eve = await join(tokens.eve, room);
      await eve.getByRole("alert").getByText("eve may not subscribe").waitFor();
      assert.equal(await eve.locator("li").count(), 0);
    }
  });

  await t.step("a client can neither write to a foreign room nor forge an author", async () => {
    const eve = await join(tokens.eve, "garden");
    const answers = await eve.evaluate(([url, token]) => {
      const socket = new WebSocket(url, ["ollie.v1", `ollie.token.${token}`]);
      const forged = { type: "chat", payload: "I am Ann", headers: { "published-by": "ann" } };
      socket.onopen = () => ["kitchen", "garden"].forEach((id) => socket.send(JSON.stringify({ ...forged, id })));
      return new Promise<string>((resolve) => socket.onmessage = ({ data }) => resolve(data));
    }, [`ws://127.0.0.1:${ports[8080]}/`, tokens.eve]);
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
