/** A count is exact or says that it is a lower bound, and a chart covers the period that it names. */
import assert from "node:assert/strict";
import { formatCount } from "../../../../lib/dashboard/format.ts";
import { find, type Rules, type Scene } from "./scene.ts";

/** Returns the numbers of the topics and the events with a text, as the command line finds them. */
async function countMatches(scene: Scene, text: string, ...options: string[]): Promise<string> {
  const lines = (await scene.ollie("events", "--json", ...options)).filter((line) => line.includes(text));
  const topics = new Set(lines.map((line) => JSON.parse(line).topic));
  return `${topics.size} topics and ${formatCount(lines.length)} events match`;
}

/** An expression for how far the plot's line reaches up, as a part of its height. */
const LINE_REACH = `((canvas) => {
  const { data } = canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height);
  let at = 0;
  while (at < data.length && !(data[at + 3] > 200 && data[at + 2] - data[at] > 60)) at += 4;
  return 1 - at / data.length;
})(${find("#values canvas")})`;

export const COUNT_RULES: Rules = {
  async "a search counts every match, also those of new events"(scene) {
    await scene.publishAll(2000, (index) => [`${index % 3 ? "item" : "order"}.${index % 7}`, `number-${index}`]);
    await scene.open("#search=order.*");
    await scene.says("#search-count", await countMatches(scene, "", "-e", "order.*"));
    await scene.publishAll(5, (index) => [`order.new-${index}`, "number-17"]);
    await scene.says("#search-count", await countMatches(scene, "", "-e", "order.*"));
    await scene.says("#topics-note", `12 of ${(await scene.ollie("topics")).length}`);
    await scene.evaluate(`location.hash = "#search=number-17"`);
    await scene.says("#search-count", await countMatches(scene, "number-17"));
  },

  async "on a large bus, each count says that it is a lower bound, and a button makes it exact"(scene) {
    await scene.publishAll(21_000, (index) => [`item.${index % 50}`, index % 120 === 0 ? "a needle" : "hay"]);
    await scene.open("#search=needle");
    await scene.says("#search-count", /^At least 5 topics and 166 events match; events before [\d: -]+ are left out$/);
    await scene.says("#chart-note", /^At least 3,000 events since .*; events before [\d: -]+ are left out$/);
    await scene.says("#total", "≥ 3,000");

    // The hub cannot answer, so the search lasts until the user stops it.
    scene.hub.running.signal("SIGSTOP");
    await scene.click("#search-all", "Search all stored events");
    await scene.says("#search-count", /^At least 5 topics and 166 events match; reading/);
    await scene.click("#search-all", "Stop");
    await scene.says("#search-count", /^At least 5 topics and 166 events match; events before/);
    scene.hub.running.signal("SIGCONT");

    await scene.click("#search-all", "Search all stored events");
    await scene.says("#search-count", await countMatches(scene, "needle"));
    await scene.click("#count-all");
    await scene.says("#total", formatCount((await scene.ollie("events")).length));
    await scene.says("#chart-note", /^21,000 events since /);
  },

  async "the plot has every reading, and the spike among them"(scene) {
    await scene.publishAll(3000, (index) => ["sensor", index === 700 ? "999" : `${20 + index % 3}`]);
    const values = (await scene.ollie("events")).map(Number);
    const summary = `${formatCount(values.length)} values from ${Math.min(...values)} to ${Math.max(...values)}`;
    await scene.open("#topic=sensor");
    for (const hash of ["#topic=sensor", "#topic=sensor&since=1h"]) {
      await scene.evaluate(`location.hash = "${hash}"`);
      await scene.tab.waitFor(`${find(hash.includes("since") ? "#past" : "#tail")} !== undefined`);
      await scene.says("#values-note", new RegExp(`^${summary}, the highest at `));
      await scene.says("#values-period", /^[\d: -]+ to [\d: -]+$/);
      await scene.tab.waitFor(`${LINE_REACH} > 0.75`);
    }
  },

  async "an expired event leaves the list and the count"(scene) {
    await scene.bus.publish("door", "stays");
    await scene.open("#topic=door");
    await scene.says("#search-count", "1 event matches");
    await scene.bus.publish("door", "expires", { ttlMs: 3_600_000 });
    await scene.lists("#tail .payload", (await scene.ollie("events")).reverse());
    await scene.says("#search-count", "2 events match");
    await scene.evaluate("((now) => performance.now = () => now() + 3_700_000)(performance.now.bind(performance))");
    await scene.lists("#tail .payload", ["stays"]);
    await scene.says("#search-count", "1 event matches");
  },

  async "the search among jobs finds the text of a failure"(scene) {
    await scene.killJobs(["no disk", "exit status 1\nconnection Refused", "no disk"]);
    const jobs = (await scene.ollie("jobs", "list", "-g", "resize", "--json")).map((line) => JSON.parse(line));
    const topics = jobs.filter(({ reason }) => reason.includes("Refused")).map(({ topic }) => topic);
    assert.equal(topics.length, 1);
    await scene.open("#group=resize");
    await scene.type("#job-search", "refused");
    await scene.lists("#jobs .topic", topics);
  },
};
