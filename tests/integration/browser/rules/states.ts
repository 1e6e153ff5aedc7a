/** The page says who is logged in, and never shows a refusal or an outage as an empty bus. */
import assert from "node:assert/strict";
import { ollie, succeed } from "../../../support/ollie.ts";
import { startTcpProxy } from "../../../support/tcp_proxy.ts";
import { find, type Rules, type Scene } from "./scene.ts";

const [ANA, BOB] = ["s3cret ana all\n", "l1mited bob sub=color.>\n"];

/** Returns the hub's address for the command line. */
const withToken = ({ hub }: Scene, token: string) => hub.url.replace("http://", `ws://:${token}@`);

/** Checks that the page has the events which the command line prints for bob, and nothing of ana's. */
async function expectOnlyBob(scene: Scene): Promise<void> {
  await scene.says("#user", "bob");
  const lines = await succeed("events", "-e", "color.>", withToken(scene, "l1mited"));
  await scene.lists("#tail .payload", lines.trim().split("\n"));
  await scene.says("#total", "1");
  await scene.lacks(/salary|9000/);
}

async function openAsAna(scene: Scene, hash = ""): Promise<void> {
  await scene.bus.publish("color.wall", "red");
  await scene.bus.publish("salary", "9000 a month");
  await scene.open(hash, ANA + BOB);
  await scene.says("#user", "ana");
  await scene.says("#tail .payload", "9000 a month");
}

async function revokeAna(scene: Scene): Promise<void> {
  await scene.writeTokens(BOB);
  scene.hub.running.signal("SIGHUP");
  await scene.says("#token-reason", "Authentication failed: the token is invalid, expired or revoked.");
  assert.equal((await ollie(["events", withToken(scene, "s3cret")])).code, 1);
}

export const STATE_RULES: Rules = {
  async "a logout clears the page, its URL and the cookie"(scene) {
    await openAsAna(scene, "#search=salary");
    await scene.click("#log-out");
    await scene.says("#token-reason", "This hub requires authentication. Enter your token.");
    await scene.lacks(/salary|9000|ana/);
    assert.equal(await scene.evaluate("location.hash"), "");
    await scene.logIn("l1mited");
    await expectOnlyBob(scene);
  },

  async "a logout clears the view of each earlier entry"(scene) {
    const { driver } = scene.tab;
    await openAsAna(scene, "#search=salary");
    await scene.click("#topics button", "salary");
    await scene.click("#chosen");
    await scene.click("#log-out");
    await scene.logIn("l1mited");
    for (let entry = 0; entry < 2; entry++) {
      await driver.navigate().back();
      await scene.tab.waitFor("location.hash", "");
      await expectOnlyBob(scene);
    }
  },

  async "a revocation clears the page and its URL"(scene) {
    await openAsAna(scene, "#topic=salary");
    await revokeAna(scene);
    assert.equal(await scene.evaluate("location.hash"), "");
    await scene.logIn("l1mited");
    await expectOnlyBob(scene);
  },

  async "a token that loses a permission loses its events"(scene) {
    await openAsAna(scene);
    await scene.writeTokens(`s3cret ana sub=color.>\n`);
    scene.hub.running.signal("SIGHUP");
    await scene.lists("#tail .payload", ["red"]);
    await scene.lacks(/salary|9000/);
  },

  async "a topic outside the token does not look empty"(scene) {
    await scene.bus.publish("salary", "9000");
    await scene.open("#topic=salary", BOB);
    assert.match((await ollie(["events", "-e", "salary", withToken(scene, "l1mited")])).stderr, /may not subscribe/);
    await scene.says("#tail-note", /^Your token may not read the topic salary; it may read color\.>/);
    await scene.lacks(/0 events match|No event/);
    await scene.evaluate(`location.hash = "#search=salary.*"`);
    await scene.says("#tail-note", /^No event matches among the topics that your token may read: color\.>/);
    await scene.says("#search-count", "0 topics and 0 events match among those that your token may read");
  },

  async "a revocation takes the place of a dialog"(scene) {
    await scene.killJobs(["no disk"]);
    await scene.open("#group=resize", ANA + BOB);
    await scene.lists("#jobs .note", ["1 failure: no disk"]);
    await revokeAna(scene);
    await scene.lists("dialog", []);
    await scene.lacks(/no disk|TOKEN@/);
  },

  async "a dialog shows an outage until the hub is back"(scene) {
    await scene.killJobs(["no disk"]);
    await scene.open("#group=resize&state=waiting");
    await scene.says("#jobs-note", "No waiting jobs.");
    await scene.hub[Symbol.asyncDispose]();
    await scene.says("#group .banner", "The connection to the hub is lost. This page may be outdated.");
    await scene.says("#jobs-note", "The connection to the hub is lost.");
    await scene.click("#pause-group");
    await scene.says("#group-note", "The hub has not answered the request to pause the group.");
    await scene.bus.publish("image.new", "x");
    await scene.startHub();
    await scene.lists("#jobs .topic", ["image.new"]);
    await scene.lists("#group .banner", []);
  },

  async "the lists do not look empty while the page connects"(scene) {
    await scene.bus.publish("color", "red");
    await scene.startHub();
    const mayUpgrade = Promise.withResolvers<void>();
    const proxy = scene.resources.use(
      await startTcpProxy(scene.hub.port, (client, server) => {
        server.pipe(client);
        client.on("data", async (data) => {
          if (/^upgrade:/im.test(data.toString())) await mayUpgrade.promise;
          server.write(data);
        });
      }),
    );
    await scene.tab.driver.get(`http://127.0.0.1:${proxy.port}/`);
    for (const note of ["#tail-note", "#topics-empty", "#chart-note"]) await scene.says(note, "Connecting…");
    mayUpgrade.resolve();
    await scene.lists("#tail .payload", await scene.ollie("events"));
    await scene.tab.waitFor(`${find("#outage")} === undefined`);
  },
};
