/** Typing is never overwritten, a view's state ends with the view, and each view fits its window. */
// @ts-types="@types/selenium-webdriver"
import { Key } from "selenium-webdriver";
import assert from "node:assert/strict";
import { find, type Rules } from "./scene.ts";

export const VIEW_RULES: Rules = {
  async "a year can be typed digit by digit"(scene) {
    await scene.publishAll(2, (index) => ["n", `${index}`]);
    await scene.open("#since=2099-06-15T12:00");
    await scene.says("#past-state", "There is no later event.");
    await scene.evaluate(`${find("#since")}.focus()`);
    const press = (...keys: string[]) => scene.tab.driver.actions().sendKeys(...keys).perform();
    // The month and the day come first.
    await press(Key.ARROW_RIGHT, Key.ARROW_RIGHT);
    for (const digit of "2001") {
      await press(digit);
      // The page applies a time once the user has paused.
      await scene.tab.driver.executeAsyncScript("setTimeout(arguments[0], 400)");
    }
    await scene.lists("#past .payload", await scene.ollie("events", "--since", "2001-06-15T12:00"));
    assert.match(await scene.evaluate(`${find("#since")}.value`), /^2001-06-15T12:00/);
    await scene.says("#since-reason", "");
  },

  async "the arrow keys reach each entry of the menu of times"(scene) {
    await scene.open();
    const names = await scene.evaluate<string[]>(`Array.from(${find("#time")}.options, ({ value }) => value)`);
    await scene.evaluate(`${find("#time")}.focus()`);
    for (const [key, entries] of [[Key.ARROW_DOWN, names.slice(1)], [Key.ARROW_UP, names.slice(0, -1).reverse()]]) {
      for (const name of entries) {
        await scene.tab.driver.actions().sendKeys(`${key}`).perform();
        await scene.tab.waitFor(`${find("#time")}.value`, name);
      }
    }
    assert.equal(await scene.evaluate("location.hash"), "");
  },

  async "a pause ends with its topic"(scene) {
    await scene.bus.publish("door", "open");
    await scene.open("#topic=door");
    await scene.lists("#tail .payload", ["open"]);
    await scene.click("#pause");
    await scene.bus.publish("color", "red");
    await scene.click("#topics button", "color");
    await scene.bus.publish("color", "green");
    await scene.lists("#tail .payload", (await scene.ollie("events", "-e", "color")).reverse());
    await scene.says("#pause", "Pause");
    await scene.says("#tail-note", "");
  },

  async "a link opens its event"(scene) {
    await scene.publishAll(3, (index) => ["n", `number ${index}`]);
    const { id, time, topic, payload } = JSON.parse((await scene.ollie("events", "--json"))[1]);
    await scene.open(`#${new URLSearchParams({ topic, since: time, event: id })}`);
    await scene.says("#linked-event pre", payload);
    await scene.evaluate(`location.hash = "#${new URLSearchParams({ topic, since: time, event: "other" })}"`);
    await scene.says("#linked-event-note", "This event is not on the bus: it was removed, or it has expired.");
  },

  async "a low window has room for events beside groups and schedules"(scene) {
    await scene.killJobs(["no disk"]);
    for (let count = 0; count < 9; count++) await scene.bus.publish("mail", "x", { due: "2099-06-15T12:00Z" });
    await scene.resize(1280, 600);
    await scene.open();
    for (const row of ["#groups tr", "#scheduled tr"]) await scene.tab.waitFor(`${find(row)} !== undefined`);
    const { top } = await scene.evaluate<DOMRect>(`${find("#tail-scroller")}.getBoundingClientRect().toJSON()`);
    assert(600 - top >= 170, `the events begin at ${top}`);
    await scene.tab.waitFor(`${find("#tail-scroller")}.offsetHeight >= 170`);
  },
};
