/** A click acts on the item that was under the pointer, while the page changes. */
// @ts-types="@types/selenium-webdriver"
import { Key } from "selenium-webdriver";
import assert from "node:assert/strict";
import { ollie } from "../../../support/ollie.ts";
import { find, type Rules } from "./scene.ts";

const FAR_FUTURE = { due: "2099-06-15T12:00Z" };

export const GESTURE_RULES: Rules = {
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
    await scene.hover("#jobs .job", "failure: b");
    assert.equal((await ollie(["jobs", "drop", "-g", "resize", scene.store.address, dead[2]])).code, 0);
    await scene.says("#jobs .gone .note", "1 failure: c");
    await scene.clickHere();
    await scene.says("#job .code", dead[1]);
    await scene.pointAt(1, 1);
    await scene.lists("#jobs .note", ["d", "b", "a"].map((reason) => `1 failure: ${reason}`));
  },

  async "a button that was available when it was pressed acts, and no other one"(scene) {
    await scene.killJobs(["no disk"]);
    await scene.open("#group=resize");
    await scene.hover("#pause-group", "Pause");
    await scene.tab.driver.actions().press().perform();
    await scene.bus.groups?.pause("resize");
    await scene.evaluate("performance.clearResourceTimings()");
    // The page has handled one response when it sends the next request.
    await scene.tab.waitFor(`performance.getEntriesByName(location.origin + "/work").length >= 3`);
    await scene.tab.driver.actions().release().perform();
    await scene.tab.waitFor(`${find("#resume-group")}.getAttribute("aria-disabled")`, "false");
    assert.equal(JSON.parse((await scene.ollie("jobs", "--json"))[0]).paused, true);
  },
};
