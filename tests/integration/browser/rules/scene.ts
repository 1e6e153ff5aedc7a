/** A hub, its command line and its dashboard in a browser, for one rule. */
// @ts-types="@types/selenium-webdriver"
import { Key } from "selenium-webdriver";
import assert from "node:assert/strict";
import { HubProcess } from "../../../servers/hub/hub_process.ts";
import { until } from "../../../support/deadline.ts";
import { succeed } from "../../../support/ollie.ts";
import { freePort } from "../../../support/ports.ts";
import type { Tab } from "../engines.ts";
import { openStore, type StoreKind } from "../stores.ts";

/** Tests by name. */
export type Rules = Readonly<Record<string, (scene: Scene) => Promise<void>>>;

/** Finds an element in the page: the first that a selector matches, or the first of those with a text. */
const FIND =
  `(css, text) => [...document.querySelectorAll(css)].find((one) => !text || one.textContent.includes(text))`;

/** Returns an expression for an element. */
export function find(css: string, text = ""): string {
  return `(${FIND})(${JSON.stringify(css)}, ${JSON.stringify(text)})`;
}

/** Time within which a browser may count a click as a repeat, in milliseconds. */
const DOUBLE_CLICK_MS = 500;

/** The parts of one test. */
export class Scene {
  #clickedAt = -DOUBLE_CLICK_MS;
  readonly tab: Tab;
  readonly store: Awaited<ReturnType<typeof openStore>>;
  readonly resources: AsyncDisposableStack;
  hub!: HubProcess;
  #hubArguments: string[] = [];

  private constructor(tab: Tab, store: Scene["store"], resources: AsyncDisposableStack) {
    this.tab = tab;
    this.store = store;
    this.resources = resources;
  }

  /** Runs a rule on a new bus. */
  static async run(tab: Tab, kind: StoreKind, rule: Rules[string]): Promise<void> {
    await using resources = new AsyncDisposableStack();
    const scene = new Scene(tab, resources.use(await openStore(kind)), resources);
    await scene.resize(1280, 800);
    await scene.pointAt(1, 1);
    try {
      await rule(scene);
    } finally {
      await tab.driver.actions().clear();
      await tab.driver.get("about:blank");
    }
  }

  get bus() {
    return this.store.bus;
  }

  /** Runs a command on the bus, and returns the lines that it prints. */
  async ollie(...args: string[]): Promise<string[]> {
    return (await succeed(...args, this.store.address)).split("\n").filter(Boolean);
  }

  /** Publishes events, each a topic and a payload. */
  async publishAll(count: number, create: (index: number) => readonly [string, string]): Promise<void> {
    for (let start = 0; start < count; start += 500) {
      const indexes = Array.from({ length: Math.min(500, count - start) }, (_, offset) => start + offset);
      await Promise.all(indexes.map((index) => this.bus.publish(...create(index))));
    }
  }

  /** Lets jobs of the group `resize` die, one for each reason. */
  async killJobs(reasons: readonly string[]): Promise<void> {
    await using jobs = this.bus.work("resize", "image.*", { retries: 0 });
    await jobs.ready;
    for (const reason of reasons) {
      await this.bus.publish(`image.${crypto.randomUUID().slice(-6)}`, "x");
      await (await jobs.next()).value?.fail(reason);
    }
  }

  /** Returns the ids of the group's jobs in a state, as the command line lists them. */
  async listJobs(state: string): Promise<string[]> {
    return (await this.ollie("jobs", "list", "-g", "resize", "-s", state, "--json")).map((line) => JSON.parse(line).id);
  }

  /** Writes the hub's file of tokens. */
  writeTokens(text: string): Promise<void> {
    return Deno.writeTextFile(`${this.store.path}/tokens`, text);
  }

  /** Starts the hub, or starts it again on the same port. */
  async startHub(tokens?: string): Promise<void> {
    if (this.#hubArguments.length === 0) this.#hubArguments = ["--listen", `127.0.0.1:${await freePort()}`];
    if (tokens !== undefined) {
      await this.writeTokens(tokens);
      this.#hubArguments.push("--tokens", `${this.store.path}/tokens`);
    }
    this.hub = this.resources.use(await HubProcess.start(...this.#hubArguments, this.store.address));
  }

  /** Starts the hub, and opens its dashboard. With tokens, it logs in with the first one. */
  async open(hash = "", tokens?: string): Promise<void> {
    await this.startHub(tokens);
    await this.tab.driver.get(`${this.hub.url}/${hash}`);
    if (tokens !== undefined) await this.logIn(tokens.split(" ")[0]);
    await this.says("#connection-state", "Connected");
  }

  async logIn(token: string): Promise<void> {
    await this.tab.waitFor(`${find("#token")} !== undefined`);
    await this.tab.driver.findElement({ css: "#token" }).sendKeys(token, Key.RETURN);
    await this.says("#connection-state", "Connected");
  }

  /** Gives the page a size, whatever the browser's own bars take. */
  async resize(width: number, height: number): Promise<void> {
    const [barsWidth, barsHeight] = await this.evaluate<number[]>(
      "[outerWidth - innerWidth, outerHeight - innerHeight]",
    );
    await this.tab.driver.manage().window().setRect({ width: width + barsWidth, height: height + barsHeight });
  }

  evaluate<Value>(expression: string): Promise<Value> {
    return this.tab.driver.executeScript(`return ${expression}`);
  }

  /** Waits until an element has a text. */
  says(css: string, text: string | RegExp): Promise<void> {
    const content = `${find(css)}.textContent`;
    return typeof text === "string"
      ? this.tab.waitFor(content, text)
      : this.tab.waitFor(`${text}.test(${content}) || ${content}`);
  }

  /** Waits until the elements of a selector have these texts. */
  lists(css: string, texts: readonly string[]): Promise<void> {
    const all = `Array.from(document.querySelectorAll(${JSON.stringify(css)}), (one) => one.textContent)`;
    return this.tab.waitFor(`${all}.join("|")`, texts.join("|"));
  }

  async pointAt(x: number, y: number): Promise<void> {
    await this.tab.driver.actions().move({ x, y, duration: 0 }).perform();
  }

  /** Moves the pointer onto an element, once that is enabled. Returns an expression for the element at that place. */
  async hover(css: string, text?: string): Promise<string> {
    const element = find(css, text);
    let pointed = "";
    await until(`the pointer on ${css}`, async () => {
      await this.tab.waitFor(`${element}.getAttribute("aria-disabled") !== "true"`);
      const { x, y, width, height } = await this.evaluate<DOMRect>(`${element}.getBoundingClientRect().toJSON()`);
      const [left, top] = [Math.round(x + width / 2), Math.round(y + height / 2)];
      // From elsewhere, so that no browser counts the next click as a repeat.
      await this.pointAt(1, 1);
      await this.pointAt(left, top);
      pointed = `document.elementFromPoint(${left}, ${top})`;
      return await this.evaluate<boolean>(`${element}?.contains(${pointed}) ?? false`);
    });
    return pointed;
  }

  /** Clicks on an element with the pointer. */
  async click(css: string, text?: string): Promise<string> {
    const pointed = await this.hover(css, text);
    await this.clickHere();
    return pointed;
  }

  async clickHere(): Promise<void> {
    // WebKitGTK counts clicks by their times alone, whatever happens between them.
    await new Promise((resolve) =>
      setTimeout(resolve, Math.max(0, this.#clickedAt + DOUBLE_CLICK_MS - performance.now()))
    );
    await this.tab.driver.actions().press().release().perform();
    this.#clickedAt = performance.now();
    // The other drivers do so until their state is cleared.
    await this.tab.driver.actions().clear();
  }

  /** Clicks on an element, and again at the same place after a delay in milliseconds, whatever is there by then. */
  async pressTwice(css: string, text: string, delayMs: number): Promise<void> {
    const pointed = await this.click(css, text);
    // Unlike a driver's click, that of a script never counts as a double click. So no guard by time can stop it.
    await this.tab.driver.executeAsyncScript(`setTimeout(() => arguments[0](${pointed}.click()), ${delayMs})`);
  }

  /** Types into a field, after its present text. */
  async type(css: string, ...keys: string[]): Promise<void> {
    await this.tab.waitFor(`${find(css)} !== undefined`);
    await this.tab.driver.findElement({ css }).sendKeys(...keys);
  }

  /** Checks that the page does not show a text. */
  async lacks(text: RegExp): Promise<void> {
    assert.doesNotMatch(await this.evaluate<string>("document.body.textContent"), text);
  }
}
