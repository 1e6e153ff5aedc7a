/** Chromium, Firefox and WebKitGTK through WebDriver. Playwright can drive only its own builds of the last two. */
// @ts-types="@types/selenium-webdriver"
import { Builder, type WebDriver } from "selenium-webdriver";
import assert from "node:assert/strict";
import { until } from "../../support/deadline.ts";
import { Running } from "../../support/ollie.ts";
import { freePort } from "../../support/ports.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** A browser engine. */
export interface Engine {
  readonly name: string;
  /** The command line of its WebDriver server, without the port. */
  readonly server: readonly string[];
  readonly capabilities: object;
  /** Whether the Back button restores a page that had an open connection. Otherwise, it loads the page again. */
  readonly restoresPages: boolean;
}

/** The engine of Chrome and Edge. */
export const CHROMIUM: Engine = {
  name: "Chromium",
  server: ["chromedriver"],
  capabilities: { browserName: "chrome", "goog:chromeOptions": { args: ["--headless", "--no-sandbox"] } },
  restoresPages: true,
};

/** The engine of Firefox. */
export const FIREFOX: Engine = {
  name: "Firefox",
  server: ["geckodriver", "--websocket-port=0"],
  capabilities: { browserName: "firefox", "moz:firefoxOptions": { args: ["--headless"] } },
  restoresPages: false,
};

/** WebKitGTK, which stands in for Safari. */
export const WEBKIT: Engine = {
  name: "WebKit",
  // It has no headless mode. Under C.UTF-8, its `navigator.language` is "C", which `Intl` refuses.
  server: ["env", "LC_ALL=C", "xvfb-run", "--auto-servernum", "WebKitWebDriver"],
  capabilities: { browserName: "MiniBrowser" },
  restoresPages: true,
};

/** The engines of the common browsers. */
export const ENGINES: readonly Engine[] = [CHROMIUM, FIREFOX, WEBKIT];

/** Runs a command until it exits or the input closes, also because the test was killed. Then stops its process group. */
const SUPERVISOR = '{ "$@"; kill 0; } & read; kill 0';

/** Starts a browser with a new home directory. `resources` stops it. */
export async function startEngine(resources: AsyncDisposableStack, engine: Engine): Promise<Tab> {
  const { path } = resources.use(temporaryDirectory());
  const port = await freePort();
  const command = ["env", `HOME=${path}`, `TMPDIR=${path}`, ...engine.server, `--port=${port}`];
  const server = new Running(["setsid", "bash", "-c", SUPERVISOR, "bash", ...command]);
  resources.defer(async () => {
    await server.closeInput().catch(() => {});
    // The browser's processes share this pipe, so it closes when the last one has exited.
    await Promise.all([server.status, server.stderr.rest()]);
  });
  let hasExited = false;
  server.status.then(() => hasExited = true);
  const url = `http://127.0.0.1:${port}`;
  await until(`the WebDriver server of ${engine.name}`, async () => {
    if (hasExited) assert.fail(`cannot start ${engine.name}: ${(await server.stderr.rest()).join("\n")}`);
    return await fetch(`${url}/status`).then((response) => response.text()).then(() => true, () => false);
  });
  // With a server's address, Selenium neither searches for a browser nor downloads one.
  const builder = new Builder().disableEnvironmentOverrides().usingServer(url).withCapabilities(engine.capabilities);
  return new Tab(resources.adopt(await builder.build(), (driver) => driver.quit()), engine);
}

/** The one tab of a browser. */
export class Tab {
  readonly driver: WebDriver;
  readonly #engine: Engine;

  constructor(driver: WebDriver, engine: Engine) {
    this.driver = driver;
    this.#engine = engine;
  }

  /** Waits until an expression has a value in the page. Reports its last value or error if it does not. */
  async waitFor(expression: string, expected: string | number | boolean = true): Promise<void> {
    let last: unknown;
    await until(expression, async () => {
      // A navigation rejects the call, and so does an element that the page has yet to draw.
      last = await this.driver.executeScript(`return ${expression}`).catch(String);
      return last === expected;
    }).catch(() => assert.fail(`${expression} is ${last}, not ${expected}`));
  }

  /** Goes to another page, runs `whileAway`, and returns with the Back button. */
  async leaveAndReturn(url: string, whileAway: () => Promise<unknown>): Promise<void> {
    await this.driver.executeScript("window.wasLeft = true");
    await this.driver.get(url);
    await whileAway();
    await this.driver.navigate().back();
    if (this.#engine.restoresPages) await this.waitFor("window.wasLeft");
  }
}
