/** The client of a hub in Node and Bun, which run its source without a build. */
import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { HubBus } from "../../../lib/backends/mod.ts";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { RestartedHub } from "../../servers/hub/running_hub.ts";
import { within } from "../../support/deadline.ts";
import { Running } from "../../support/ollie.ts";
import { take } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { bun, node } from "../runtimes.ts";

const program = fileURLToPath(new URL("spoke/program.mjs", import.meta.url));

const runtimes: [name: string, executable: string, args: readonly string[]][] = [
  ["Deno", Deno.execPath(), ["run", "--quiet", "--no-prompt", "--allow-net"]],
  ["Node", node, []],
  ["Bun", bun, []],
];

for (const [name, executable, args] of runtimes) {
  Deno.test(`a program in ${name} uses a Spoke and a HubBus, which survive a kill of the hub and let the process exit`, async () => {
    using directory = temporaryDirectory();
    await using hub = await RestartedHub.start(directory.path);
    await using there = new Running([executable, ...args, program, hub.url]);
    assert.equal(await there.stdout.next(), "ready");

    await using spoke = new Spoke(hub.url);
    await using bus = new HubBus(hub.url);
    await using answers = bus.subscribe("answer.bus");
    await answers.ready;
    let asked = 0;
    let answered: (detail: unknown) => void = () => {};
    spoke.addEventListener<{ detail: [number, unknown] }>("answer.spoke", ({ detail }) => {
      // The answer to an earlier question may be repeated if the hub was killed before it had acknowledged it.
      if (detail.detail[0] === asked) answered(detail);
    });
    await within(spoke.ready, "readiness");

    for (let round = 0; round < 2; round++) {
      for (const value of [null, "red", 12.5, { text: "é\u2028\n", list: [1, [2]] }]) {
        const detail = [++asked, value];
        const answer = new Promise((resolve) => answered = resolve);
        spoke.dispatchEvent(new CustomEvent("ask.room:kitchen", { detail }));
        assert.deepEqual(await within(answer, "an answer"), { topic: "ask.room:kitchen", hasId: true, detail });
      }
      for (const payload of [[], [0, 255, 10], [...new TextEncoder().encode("0.1")]]) {
        await bus.publish("ask.bytes", Uint8Array.from(payload));
        const [answer] = await take(answers, 1);
        assert.deepEqual([...answer.payload], payload.toReversed());
        // Otherwise the hub might be killed before it acknowledges the answer, and the program would publish it
        // again.
        assert.equal(await there.stdout.next(), "published");
      }
      if (round > 0) break;
      await hub.kill();
      assert.equal(await there.stdout.next(), "disconnected");
      await hub.restart();
      assert.equal(await there.stdout.next(), "ready");
      await within(spoke.ready, "readiness");
    }
    spoke.dispatchEvent(new CustomEvent("stop"));
    assert.equal(await there.stdout.next(), "stopped");
    assert.equal((await within(there.status, "the end of the program")).code, 0);
  });
}
