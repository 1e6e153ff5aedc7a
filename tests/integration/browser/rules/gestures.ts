/** One gesture is one action, on the item that was under the pointer. An action that cannot be undone asks first. */
// @ts-types="@types/selenium-webdriver"
import { Key } from "selenium-webdriver";
import assert from "node:assert/strict";
import { until } from "../../../support/deadline.ts";
import { ollie } from "../../../support/ollie.ts";
import { find, type Rules, type Scene } from "./scene.ts";

const FAR_FUTURE = { due: "2099-06-15T12:00Z" };

const waitUntilIdle = ({ tab }: Scene) => tab.waitFor(`${find("#pause-group")}.getAttribute("aria-disabled")`, "false");

/** Publishes a last event with the form. The hub stores it after any that the form has sent before. */
async function expectPublished(scene: Scene, payloads: readonly string[]): Promise<void> {
  await scene.says("#publish-outcome", /^Published/);
  await scene.type("#publish-payload", "!");
  await scene.says("#publish-outcome", "");
  await scene.click("#publish-button");
  await scene.says("#publish-outcome", /^Published/);
  assert.deepEqual(await scene.ollie("events"), [...payloads, "red!"]);
}

/** Repeats the held key, as a keyboard does. Chromium's driver would not mark that as a repeat. */
async function repeatEnter({ tab: { driver } }: Scene): Promise<void> {
  if ((await driver.getCapabilities()).getBrowserName() !== "chrome") {
    return await driver.actions().keyDown(Key.RETURN).perform();
  }
  const key = { type: "keyDown", key: "Enter", text: "\r", windowsVirtualKeyCode: 13, autoRepeat: true };
  await Reflect.get(driver, "sendDevToolsCommand").call(driver, "Input.dispatchKeyEvent", key);
}

export const GESTURE_RULES: Rules = {
  async "a double click on Drop drops one job"(scene) {
    await scene.killJobs(Array(15).fill("no disk"));
    const dead = await scene.listJobs("dead");
    await scene.resize(1024, 700);
    await scene.open("#group=resize&state=dead");
    await scene.doubleClick("#job button", "Drop", async () => {
      await scene.says("#group-note", "1 job dropped");
      await scene.says("#job .code", dead[13]);
    });
    await waitUntilIdle(scene);
    assert.deepEqual(await scene.listJobs("dead"), dead.slice(0, 14));
    await scene.says("#job-states", /Dead letters 14/);
    await scene.lacks(/Go back/);
  },

  async "a double click on Publish stores one event"(scene) {
    await scene.open();
    await scene.type("#publish-topic", "color");
    await scene.type("#publish-payload", "red");
    await scene.doubleClick("#publish-button", "", () => scene.says("#publish-outcome", /^Published/));
    await expectPublished(scene, ["red"]);
  },

  async "a held Enter stores one event"(scene) {
    await scene.open();
    await scene.type("#publish-payload", "red");
    await scene.type("#publish-topic", "color");
    await scene.tab.driver.actions().keyDown(Key.RETURN).perform();
    await scene.says("#publish-outcome", /^Published/);
    await repeatEnter(scene);
    await scene.tab.driver.actions().keyUp(Key.RETURN).perform();
    await expectPublished(scene, ["red"]);
  },

  async "a click opens the event under the pointer while others arrive, and a panel appears"(scene) {
    await scene.publishAll(10, (index) => ["n", `old ${index}`]);
    await scene.open();
    await scene.says("#chart-note", /^10 events/);
    const pointed = await scene.hover("#tail .event", "old 5");
    await scene.bus.publish("mail", "x", FAR_FUTURE);
    await scene.tab.driver.actions().sendKeys(Key.SHIFT).perform();
    await scene.publishAll(3, (index) => ["n", `new ${index}`]);
    await scene.says("#tail-state", "Held under the pointer; 3 new events.");
    await scene.tab.waitFor(`${find("#scheduled tr")} !== undefined`);
    await scene.tab.waitFor(`${pointed}.closest("li").querySelector(".payload").textContent`, "old 5");
    await scene.clickHere();
    const { id } = JSON.parse((await scene.ollie("events", "--json"))[5]);
    await scene.says(".detail dl > div:last-child dd", id);
    await scene.click("#pause");
    await scene.says("#tail .payload", "new 2");
  },

  async "a job keeps its row under the pointer when those above it go"(scene) {
    await scene.killJobs(["a", "b", "c", "d"]);
    const dead = await scene.listJobs("dead");
    await scene.open("#group=resize&state=dead");
    await scene.says("#job .code", dead[3]);
    await scene.hover("#jobs .job", "failure: b");
    assert.equal((await ollie(["jobs", "drop", "-g", "resize", scene.store.address, dead[2]])).code, 0);
    await scene.says("#jobs .gone .note", "1 failure: c");
    await scene.clickHere();
    await scene.says("#job .code", dead[1]);
    await scene.pointAt(1, 1);
    await scene.lists("#jobs .note", ["d", "b", "a"].map((reason) => `1 failure: ${reason}`));
  },

  async "a button does what it said when it was pressed"(scene) {
    await scene.killJobs(["no disk"]);
    await scene.open("#group=resize");
    await scene.hover("#pause-group", "Pause");
    await scene.tab.driver.actions().press().perform();
    await scene.bus.groups?.pause("resize");
    await scene.evaluate("performance.clearResourceTimings()");
    // The page has handled one response when it sends the next request.
    await scene.tab.waitFor(`performance.getEntriesByName(location.origin + "/work").length >= 3`);
    await scene.tab.driver.actions().release().perform();
    await scene.says("#pause-group", "Resume");
    await waitUntilIdle(scene);
    assert.equal(JSON.parse((await scene.ollie("jobs", "--json"))[0]).paused, true);
  },

  async "Drop all asks first, and drops only the jobs that it has named"(scene) {
    await scene.killJobs(Array(15).fill("no disk"));
    await scene.open("#group=resize&state=dead");
    await scene.click("#group button", "Drop all");
    await scene.says("#question h2", "Drop 15 dead jobs of resize?");
    await scene.click("#question button", "Go back");
    await waitUntilIdle(scene);
    assert.equal((await scene.listJobs("dead")).length, 15);
    await scene.click("#group button", "Drop all");
    await scene.says("#confirm", "Drop 15 dead jobs");
    await scene.killJobs(["too late"]);
    await scene.click("#confirm");
    await scene.says("#group-note", "15 jobs dropped");
    assert.equal((await scene.listJobs("dead")).length, 1);
    await scene.lists("#jobs li:not(.gone) .note", ["1 failure: too late"]);
  },

  async "Retry all asks first"(scene) {
    await scene.killJobs(["a", "b"]);
    await scene.open("#group=resize&state=dead");
    await scene.click("#group button", "Retry all");
    await scene.says("#question h2", "Retry 2 dead jobs of resize?");
    assert.equal((await scene.listJobs("dead")).length, 2);
    await scene.click("#confirm");
    await scene.says("#group-note", "2 jobs queued for retry");
    assert.deepEqual(await scene.listJobs("dead"), []);
  },

  async "cancelling a schedule asks first"(scene) {
    await scene.bus.publish("report", "sales", { cron: "0 3 29 2 *" });
    await scene.open();
    await scene.click("#scheduled button");
    await scene.says("#scheduled-event pre", "sales");
    await scene.click("#scheduled-event button", "Cancel all future runs");
    await scene.says("#question h2", "Cancel 1 schedule of report?");
    assert.equal((await scene.ollie("later", "--json")).length, 1);
    await scene.click("#confirm");
    await until("the cancellation", async () => (await scene.ollie("later", "--json")).length === 0);
    await scene.lists("dialog", []);
  },
};
