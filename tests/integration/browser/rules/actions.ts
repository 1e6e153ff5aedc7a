/** The page chooses nothing for the user, a second press changes nothing more, and each outcome is true. */
// @ts-types="@types/selenium-webdriver"
import { Key } from "selenium-webdriver";
import assert from "node:assert/strict";
import { until } from "../../../support/deadline.ts";
import { find, type Rules, type Scene } from "./scene.ts";

/** The times between two presses, in milliseconds. */
const DELAYS_MS = [0, 150, 400, 1200, 2000];

const OUTCOMES = "#publish-outcomes output";

/** Selects the job with a reason, and waits until the page shows it. */
async function selectJob(scene: Scene, reason: string): Promise<void> {
  await scene.click("#jobs .job", reason);
  await scene.says("#job pre", reason);
}

async function isPaused(scene: Scene): Promise<boolean> {
  return JSON.parse((await scene.ollie("jobs", "--json"))[0]).paused === true;
}

export const ACTION_RULES: Rules = {
  async "a second press on Drop drops no other job"(scene) {
    await scene.killJobs(["kept", ...DELAYS_MS.map((delay) => `delay ${delay}.`).reverse(), "newest"]);
    const dead = await scene.listJobs("dead");
    await scene.open("#group=resize&state=dead");
    await scene.says("#jobs .note", "1 failure: newest");
    await scene.says("#job", /^Select a job/);
    for (const delay of DELAYS_MS) {
      await selectJob(scene, `delay ${delay}.`);
      await scene.pressTwice("#job-actions button", "Drop", delay);
      await scene.says("#job-actions", "1 job dropped");
      await scene.says("#job .state", "gone");
      await scene.says("#job pre", `delay ${delay}.`);
    }
    assert.deepEqual(await scene.listJobs("dead"), [dead[0], dead.at(-1)]);
    await scene.says("#job-states", /Dead letters 2/);
  },

  async "a second press on Close does not log out"(scene) {
    await scene.killJobs(["no disk"]);
    await scene.resize(1024, 700);
    await scene.open("#group=resize", "s3cret ana all\n");
    await scene.hover("#group .close");
    const [close, logOut] = await scene.evaluate<DOMRect[]>(
      `[${find("#group .close")}, ${find("#log-out")}].map((button) => button.getBoundingClientRect().toJSON())`,
    );
    assert(logOut.right < close.left);
  },

  async "a second press on Pause does not resume"(scene) {
    await scene.killJobs(["no disk"]);
    await scene.open("#group=resize");
    for (const delay of [0, 1200]) {
      await scene.pressTwice("#pause-group", "", delay);
      await scene.says("#group-note", /^The group is paused/);
      assert.equal(await isPaused(scene), true);
      await scene.pressTwice("#resume-group", "", delay);
      await scene.says("#group-note", "");
      assert.equal(await isPaused(scene), false);
    }
  },

  async "Drop all asks first, and drops only the jobs that it has named"(scene) {
    await scene.killJobs(Array(15).fill("no disk"));
    await scene.open("#group=resize&state=dead");
    await selectJob(scene, "no disk");
    await scene.pressTwice("#group button", "Drop all", 400);
    await scene.says("#question h2", "Drop 15 dead jobs of resize?");
    await scene.pressTwice("#go-back", "", 400);
    await scene.says("#bulk-outcome", "Nothing was changed.");
    assert.equal((await scene.listJobs("dead")).length, 15);
    await scene.click("#group button", "Drop all");
    await scene.says("#confirm", "Drop 15 dead jobs");
    await scene.killJobs(["too late"]);
    await scene.pressTwice("#confirm", "", 1200);
    await scene.says("#bulk-outcome", "15 jobs dropped");
    assert.equal((await scene.listJobs("dead")).length, 1);
    await scene.lists("#jobs li:not(.gone) .note", ["1 failure: too late"]);
  },

  async "Retry all asks first, and counts only the jobs that it has changed"(scene) {
    await scene.killJobs(["a", "b", "c"]);
    await scene.open("#group=resize&state=dead");
    await scene.click("#group button", "Retry all");
    await scene.says("#question h2", "Retry 3 dead jobs of resize?");
    await scene.bus.groups?.drop("resize", (await scene.listJobs("dead")).slice(2));
    await scene.click("#confirm");
    await scene.says("#bulk-outcome.bad", /^2 of 3 jobs queued for retry; /);
    assert.deepEqual(await scene.listJobs("dead"), []);
  },

  async "a cancelled schedule stays in view"(scene) {
    for (const topic of ["report", "other"]) await scene.bus.publish(topic, "sales", { cron: "0 3 29 2 *" });
    await scene.open();
    await scene.click("#scheduled button", "report");
    await scene.says("#scheduled-event pre", "sales");
    await scene.pressTwice("#scheduled-event button", "Cancel all future runs", 400);
    await scene.says("#question h2", "Cancel 1 schedule of report?");
    assert.equal((await scene.ollie("later", "--json")).length, 2);
    await scene.pressTwice("#confirm", "", 1200);
    await scene.says("#scheduled-outcome", "1 schedule cancelled");
    await scene.says("#scheduled-event dl", /next runnever/);
    await scene.lists("#scheduled-event button", ["Close"]);
    assert.deepEqual((await scene.ollie("later", "--json")).map((line) => JSON.parse(line).topic), ["other"]);
  },

  async "a form that was sent is not sent again, until the user changes or reuses it"(scene) {
    await scene.open();
    await scene.type("#publish-topic", "color");
    const payloads = DELAYS_MS.map((_delay, index) => "x".repeat(index + 1));
    for (const delay of DELAYS_MS) {
      await scene.type("#publish-payload", "x");
      await scene.pressTwice("#publish-button", "", delay);
      await scene.says(OUTCOMES, /^Published to color at /);
      await scene.type("#publish-topic", Key.RETURN, Key.RETURN);
    }
    await scene.click("#publish-outcomes button");
    await scene.type("#publish-topic", Key.RETURN, Key.RETURN);
    await scene.tab.waitFor(`document.querySelectorAll("${OUTCOMES}.good").length`, 6);
    assert.deepEqual(await scene.ollie("events"), [...payloads, payloads.at(-1)]);
  },

  async "each publish to a frozen hub has its own outcome"(scene) {
    await scene.open();
    scene.hub.running.signal("SIGSTOP");
    for (const key of ["a", "b"]) await scene.type("#publish-topic", key, Key.RETURN);
    await scene.lists(OUTCOMES, ["Publishing to ab…", "Publishing to a…"]);
    scene.hub.running.signal("SIGCONT");
    await scene.says("#publish-outcomes", /Published to ab at .*Published to a at /);
    assert.deepEqual((await scene.ollie("events", "--json")).map((line) => JSON.parse(line).topic), ["a", "ab"]);
  },

  async "the failure of a publish stays when the hub is back"(scene) {
    await scene.open();
    await scene.says("#tail-note", "No events yet.");
    await scene.hub[Symbol.asyncDispose]();
    await scene.says("#tail-note", "The connection to the hub is lost.");
    await scene.type("#publish-topic", "color", Key.RETURN);
    await scene.startHub();
    await scene.says("#tail-note", "No events yet.");
    assert.deepEqual(await scene.ollie("events", "--json"), []);
    await scene.type("#publish-topic", Key.RETURN);
    await scene.says("#publish-outcomes", /Published to color .*Cannot publish to color: there is no connection/);
  },

  async "a retry of an expired job is no success"(scene) {
    await using jobs = scene.bus.work("resize", "image.*", { retries: 0 });
    await jobs.ready;
    await scene.open("#group=resize&state=dead");
    await scene.bus.publish("image.a", "x", { ttlMs: 4000 });
    await (await jobs.next()).value?.fail("no disk");
    await selectJob(scene, "no disk");
    await until("the expiry", async () => (await scene.ollie("events")).length === 0);
    await scene.click("#job-actions button", "Retry");
    await scene.says("#job-outcome.bad", "Cannot retry the job: it has expired.");
    assert.deepEqual(await scene.listJobs("waiting"), []);
  },

  async "a running job is not reported as cancelled"(scene) {
    await using jobs = scene.bus.work("resize", "image.*");
    await jobs.ready;
    await scene.bus.publish("image.a", "x");
    const job = (await jobs.next()).value ?? assert.fail("no job");
    await scene.open("#group=resize");
    await scene.click("#jobs .job");
    await scene.pressTwice("#job-actions button", "Cancel job", 400);
    if (scene.store.address.startsWith("nats:")) return await scene.says("#job-outcome.bad", /NATS cancels a job only/);
    await scene.says("#job-actions", "The worker was asked to cancel the job");
    await scene.says("#job .state", "cancelling");
    assert.deepEqual(await scene.listJobs("running"), [job.id]);
    await job.release();
    await scene.says("#job .state", /^(cancelled|gone)$/);
  },

  async "a failed Drop names the drop, and stays"(scene) {
    await scene.killJobs(["no disk"]);
    await scene.open("#group=resize");
    await selectJob(scene, "no disk");
    await scene.hub[Symbol.asyncDispose]();
    await scene.click("#job-actions button", "Drop");
    await scene.says("#job-outcome", "The hub has not answered the request to drop the job.");
    await scene.startHub();
    await scene.tab.waitFor(`${find("#group .banner")} === undefined`);
    await scene.says("#job-outcome.bad", /drop the job/);
    assert.equal((await scene.listJobs("dead")).length, 1);
  },
};
