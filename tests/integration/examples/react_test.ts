/** The app of examples/react, with the commands of its start.sh, in a browser. */
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { until } from "../../support/deadline.ts";
import { OLLIE_IN_SHELL, Running } from "../../support/ollie.ts";
import { freePort, isPortListening } from "../../support/ports.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { startBrowser, Tabs } from "../browser/browser.ts";
import { copyExample, installExample, PATH_WITH_NODE, succeed } from "../packages/npm_project.ts";
import { startExample } from "./served_page.ts";

const OXLINT = "oxlint@1.101.0";

const TOKEN_SECONDS = 5;
const PAGE_SIZE = 30;

/** Stands in for an operator who changes Ann's rooms in the app's database. */
const ROOMS_ROUTE = `app.put("/rooms", async (c) => c.json(users[0].rooms = await c.req.json()));`;

/** Returns a command of start.sh, with the root of the project's checkout as the directory of its data. */
function findCommand(project: string, start: string): string {
  const lines = Deno.readTextFileSync(`${project}/start.sh`).replaceAll("\\\n", "").split("\n");
  const command = lines.find((line) => line.startsWith(start)) ?? assert.fail(`start.sh does not run ${start}`);
  return command.replaceAll("$data", "../..").replace(/ &$/, "");
}

/** Returns the status of a request; `undefined` if no server listens. */
async function fetchStatus(url: string, init?: RequestInit): Promise<number | undefined> {
  const response = await fetch(url, init).catch(() => undefined);
  await response?.body?.cancel();
  return response?.status;
}

/** React empties a form some time after its action, which would erase the next input. Each field is required. */
async function waitForFormReset(tab: Page): Promise<void> {
  await tab.locator("form:invalid").waitFor();
}

async function logIn(tab: Page, name: string, password: string): Promise<void> {
  await tab.getByLabel("Name").fill(name);
  await tab.getByLabel("Password").fill(password);
  await tab.getByRole("button", { name: "Log in" }).click();
}

async function send(tab: Page, text: string): Promise<void> {
  await tab.getByLabel("Message").fill(text);
  await tab.getByLabel("Message").press("Enter");
  await waitForFormReset(tab);
}

/** Waits for the last of some messages, and checks that the tab shows exactly these. */
async function expectMessages(tab: Page, messages: readonly string[]): Promise<void> {
  const shown = tab.getByRole("log").locator("p");
  await shown.nth(messages.length - 1).waitFor();
  assert.deepEqual(await shown.allTextContents(), messages);
}

async function expectOnline(tab: Page, names: string): Promise<void> {
  await tab.getByText(`Online: ${names}`, { exact: true }).waitFor();
}

/** Drops all that the hub sends on the first connection that publishes `text`, from then on. Reloads the tab. */
async function dropAcknowledgement(tab: Page, text: string): Promise<void> {
  let muted: unknown;
  await tab.routeWebSocket(/\/hub\//, (client) => {
    const hub = client.connectToServer();
    client.onMessage((message) => {
      if (message.includes(text)) muted ??= client;
      hub.send(message);
    });
    hub.onMessage((message) => {
      if (client !== muted) client.send(message);
    });
  });
  await tab.reload();
}

Deno.test("the React app builds, and works in a browser", async (t) => {
  using directory = temporaryDirectory();
  const project = await installExample("react", directory.path, { types: true, packages: [OXLINT] });
  const ports = { hub: await freePort(), backend: await freePort(), vite: await freePort() };
  const replacedPorts = { 8080: ports.hub, 3000: ports.backend, 5173: ports.vite };
  copyExample("react", project, replacedPorts);
  await succeed(project, "npm run build; npx oxlint --react-plugin --deny-warnings src server.ts");
  await using browser = await startBrowser();

  await t.step("npm start runs the whole app", async () => {
    {
      await using _example = await startExample("react", project, replacedPorts, PATH_WITH_NODE);
      await using tabs = await Tabs.of(browser, `http://127.0.0.1:${ports.vite}/`);
      const tab = await tabs.open();
      await logIn(tab, "ann", "apple");
      await expectOnline(tab, "ann");
    }
    for (const port of Object.values(ports)) {
      await until("the end of a server", async () => !await isPortListening(port));
    }
  });

  await succeed(project, findCommand(project, "(umask"));
  const server = Deno.readTextFileSync(`${project}/server.ts`).replace(/(?<=TOKEN_SECONDS = )\d+/, `${TOKEN_SECONDS}`);
  Deno.writeTextFileSync(`${project}/server.ts`, server + ROOMS_ROUTE);

  const older = Array.from({ length: 2 * PAGE_SIZE + 5 }, (_, index) => `cat: ${index}`);
  await using bus = new DirectoryBus(`${directory.path}/bus`);
  async function publishAsCat(payload: unknown): Promise<void> {
    await bus.publish("chat:garden", JSON.stringify(payload), { headers: { "published-by": "cat" } });
  }
  for (const index of older.keys()) await publishAsCat({ text: `${index}` });
  const messages = older.splice(-PAGE_SIZE);

  await using servers = new AsyncDisposableStack();
  async function startServer(command: string, port: number): Promise<Running> {
    const server = new Running(["env", "-C", project, `PATH=${PATH_WITH_NODE}`, "sh", "-c", `exec ${command}`]);
    servers.use(server);
    await until(`the start of ${command}`, async () => await fetchStatus(`http://127.0.0.1:${port}/`) !== undefined);
    return server;
  }
  const hubCommand = findCommand(project, "ollie hub").replace("ollie", OLLIE_IN_SHELL);
  const hub = await startServer(hubCommand, ports.hub);
  await startServer(findCommand(project, "node"), ports.backend);

  async function serveApp(mode: "dev" | "preview"): Promise<Tabs> {
    const port = await freePort();
    await startServer(`node_modules/.bin/vite ${mode} --host 127.0.0.1 --port ${port} --strictPort`, port);
    const tabs = await Tabs.of(browser, `http://127.0.0.1:${port}/`);
    tabs.expectStatus(502);
    return tabs;
  }
  // Ann has two tabs on the development server, where StrictMode runs each effect twice. Bob has the built app.
  await using annTabs = await serveApp("dev");
  await using bobTabs = await serveApp("preview");
  const ann = await annTabs.open();
  const bob = await bobTabs.open();

  await t.step("a user logs in with the right password only, and sees the last messages", async () => {
    await logIn(ann, "ann", "wrong");
    await ann.getByRole("alert").getByText("Wrong name or password").waitFor();
    await waitForFormReset(ann);
    await logIn(ann, "ann", "apple");
    await expectMessages(ann, messages);
    await expectOnline(ann, "ann");
  });

  const annSecond = await annTabs.open();
  await dropAcknowledgement(annSecond, "unacknowledged");
  const tabs = [ann, annSecond, bob];
  async function expectNewMessages(...added: string[]): Promise<void> {
    messages.push(...added);
    for (const tab of tabs) await expectMessages(tab, messages);
  }

  await t.step("a user with two tabs is online once", async () => {
    await logIn(bob, "bob", "banana");
    await expectNewMessages();
    for (const tab of tabs) await expectOnline(tab, "ann, bob");
  });

  await t.step("each tab shows a message with its author", async () => {
    await send(ann, "<b>tea?</b>");
    await expectNewMessages("ann: <b>tea?</b>");
    await send(bob, "yes");
    await expectNewMessages("bob: yes");
  });

  await t.step("a payload of another shape does not break the page", async () => {
    await publishAsCat(null);
    await publishAsCat({ text: {} });
    await expectNewMessages("cat: ", "cat: ");
  });

  /** Waits until a hub would refuse each token that the tabs have now. */
  async function waitForExpiry(meanwhile?: () => Promise<void>): Promise<void> {
    const expiry = Date.now() + TOKEN_SECONDS * 1000;
    await until("the expiry of the tokens", async () => {
      const hasExpired = Date.now() > expiry;
      await meanwhile?.();
      return hasExpired;
    });
  }

  await t.step("the chat outlives its tokens", async () => {
    await waitForExpiry(async () => {
      await send(bob, `number ${messages.length}`);
      await expectNewMessages(`bob: number ${messages.length}`);
    });
  });

  await t.step("each message appears once and in order when the hub is down until the tokens expire", async () => {
    await send(annSecond, "unacknowledged");
    await expectMessages(bob, [...messages, "ann: unacknowledged"]);
    await hub[Symbol.asyncDispose]();
    await publishAsCat({ text: "missed" });
    await send(annSecond, "queued first");
    await send(annSecond, "queued second");
    await waitForExpiry();
    await startServer(hubCommand, ports.hub);
    await expectNewMessages("ann: unacknowledged", "cat: missed", "ann: queued first", "ann: queued second");
    for (const tab of tabs) await expectOnline(tab, "ann, bob");
  });

  await t.step("scrolling up loads older messages, a page at a time", async () => {
    while (older.length > 0) {
      await ann.getByRole("log").evaluate((log) => log.scrollBy(0, -log.scrollHeight));
      messages.unshift(...older.splice(-PAGE_SIZE));
      await expectMessages(ann, messages);
    }
  });

  await t.step("a user leaves a room with the last tab", async () => {
    await annSecond.close();
    await ann.getByLabel("Room").selectOption("hr");
    await expectOnline(ann, "ann");
    await expectOnline(bob, "bob");
  });

  await t.step("a forbidden room stays hidden, also from a user who changes the page", async () => {
    await send(ann, "salaries");
    await expectMessages(ann, ["ann: salaries"]);
    assert.deepEqual(await bob.getByRole("option").allTextContents(), ["garden"]);
    await bob.route("**/api/session", async (route) => {
      const session = await (await route.fetch()).json();
      await route.fulfill({ json: { ...session, rooms: ["garden", "hr"] } });
    });
    await bob.getByLabel("Room").selectOption("hr");
    await bob.getByRole("alert").getByText("bob may not").waitFor();
    await send(bob, "a raise?");
    await bob.getByRole("alert").getByText("bob may not publish").waitFor();
    assert.doesNotMatch(await bob.locator("body").innerText(), /\bann\b|salaries/);
    await bob.unrouteAll({ behavior: "wait" });
    await expectOnline(bob, "bob");
  });

  async function setRoomsOfAnn(...rooms: string[]): Promise<void> {
    const request = { method: "PUT", body: JSON.stringify(rooms) };
    assert.equal(await fetchStatus(`http://127.0.0.1:${ports.backend}/rooms`, request), 200);
  }

  await t.step("a user who loses the open room moves to another one", async () => {
    await setRoomsOfAnn("garden");
    await ann.getByRole("option", { name: "hr" }).waitFor({ state: "detached" });
    assert.doesNotMatch(await ann.locator("body").innerText(), /salaries|may not/);
    await expectOnline(ann, "ann, bob");
    await expectMessages(ann, messages.slice(-PAGE_SIZE));
  });

  await t.step("a user who loses all rooms enters the next room that the backend grants", async () => {
    await setRoomsOfAnn();
    await ann.getByText("No rooms").waitFor();
    await setRoomsOfAnn("hr");
    await expectMessages(ann, ["ann: salaries"]);
    await expectOnline(ann, "ann");
  });

  await t.step("the login form returns when the session has ended, and another user can log in", async () => {
    await ann.context().clearCookies();
    await ann.getByLabel("Password").waitFor();
    await logIn(ann, "bob", "banana");
    await expectOnline(ann, "bob");
    await expectMessages(ann, messages.slice(-PAGE_SIZE));
  });
});
