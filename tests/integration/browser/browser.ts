/// <reference lib="dom" />
/** A browser and a hub, both as processes, for tests of the dashboard. */
import assert from "node:assert/strict";
import { type Browser, type BrowserContext, chromium, type Page } from "playwright-core";
import { type Running, startListening } from "../../support/ollie.ts";

/** The path of the browser; `undefined` if this machine has none. */
export const browserPath = (Deno.env.get("PATH") ?? "").split(":").map((directory) => `${directory}/chromium`).find(
  isFile,
);

function isFile(path: string): boolean {
  try {
    return Deno.statSync(path).isFile;
  } catch {
    return false;
  }
}

/** Starts the browser, with further options if they are given. */
export function startBrowser(...options: readonly string[]): Promise<Browser> {
  assert(browserPath !== undefined, "cannot start a browser: chromium is not in PATH; install it");
  return chromium.launch({ executablePath: browserPath, args: ["--no-sandbox", ...options] });
}

/** Starts `ollie hub` and waits until it listens. Returns its address, too. */
export async function startHub(...args: string[]): Promise<{ hub: Running; url: string }> {
  const { running: hub, address: url } = await startListening("hub", args);
  return { hub, url };
}

/** Waits until the page is connected. */
export async function connected(page: Page): Promise<void> {
  await page.locator('#connection[data-state="connected"]').waitFor();
}

/** Logs in, and waits until the page has loaded again and is connected. */
export async function logIn(page: Page, token: string): Promise<void> {
  await page.getByLabel("Token", { exact: true }).fill(token);
  await Promise.all([page.waitForEvent("load"), page.keyboard.press("Enter")]);
  await connected(page);
}

/** Chromium's errors for a request to a hub that is killed. Which one it reports depends on how far the request was. */
const CONNECTION_ERROR = "net::ERR_(CONNECTION|SOCKET_NOT_CONNECTED|EMPTY_RESPONSE)";

/** Messages that a browser logs when a hub is unreachable or asks for a token. No page can prevent them. */
const EXPECTED = new RegExp(
  `^(WebSocket connection to '[^']*' failed|Failed to load resource: (${CONNECTION_ERROR}|.*\\b401\\b))`,
);

/** Opens tabs and records their errors. */
export class Tabs implements AsyncDisposable {
  readonly #context: BrowserContext;
  readonly #url: string;
  readonly #complaints: string[] = [];
  readonly #requests: string[] = [];
  readonly #expected = [EXPECTED];

  private constructor(context: BrowserContext, url: string) {
    this.#context = context;
    this.#url = url;
  }

  /** Prepares the browser. */
  static async of(browser: Browser, url: string, width = 1280): Promise<Tabs> {
    const context = await browser.newContext({ viewport: { width, height: 800 } });
    await context.addInitScript(() => {
      document.addEventListener("securitypolicyviolation", ({ violatedDirective, blockedURI }) => {
        console.error("violation", violatedDirective, blockedURI);
      });
    });
    const tabs = new Tabs(context, url);
    context.on("console", (message) => {
      if (message.type() === "error" || message.type() === "warning") tabs.#complaints.push(message.text());
    });
    context.on("weberror", (error) => tabs.#complaints.push(String(error.error())));
    context.on("request", (request) => tabs.#requests.push(request.url()));
    context.on("dialog", (dialog) => {
      tabs.#complaints.push(`a dialog: ${dialog.message()}`);
      dialog.dismiss();
    });
    context.on("page", (page) => page.on("websocket", (socket) => tabs.#requests.push(socket.url())));
    return tabs;
  }

  /** Allows responses with a status of failure, which a browser logs. */
  expectStatus(status: number): void {
    this.#expected.push(new RegExp(`^Failed to load resource: .*\\b${status}\\b`));
  }

  /** Opens a tab. */
  async open(): Promise<Page> {
    const page = await this.#context.newPage();
    page.setDefaultTimeout(60_000);
    await page.goto(this.#url);
    return page;
  }

  /** Opens a tab and waits until it is connected. */
  async openConnected(): Promise<Page> {
    const page = await this.open();
    await connected(page);
    return page;
  }

  /** Closes the tabs, and checks that they have logged no error. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.#context.close();
    assert.deepEqual(this.#complaints.filter((complaint) => !this.#expected.some((text) => text.test(complaint))), []);
    const { host } = new URL(this.#url);
    assert.deepEqual(this.#requests.filter((url) => new URL(url).host !== host), []);
  }
}
