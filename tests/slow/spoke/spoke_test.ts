/** Spokes in two processes. */
import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { createPubSub } from "@graphql-yoga/subscription";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { LocalHub } from "../../servers/hub/local_hub.ts";
import { within } from "../../support/deadline.ts";
import { Running } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("two processes talk over a hub with GraphQL Yoga's createPubSub", async () => {
  await using hub = await LocalHub.start();
  using directory = temporaryDirectory();
  const config = fileURLToPath(new URL("../../../deno.json", import.meta.url));
  const program = `${directory.path}/other.ts`;
  Deno.writeTextFileSync(
    program,
    `
    import { createPubSub } from ${JSON.stringify(import.meta.resolve("@graphql-yoga/subscription"))};
    import { Spoke } from ${JSON.stringify(new URL("../../../lib/spoke/mod.ts", import.meta.url).href)};
    const spoke = new Spoke(Deno.args[0]);
    const pubSub = createPubSub<{ said: [room: string, { n: number }]; answered: [{ twice: number }] }>({ eventTarget: spoke });
    const questions = pubSub.subscribe("said", "kitchen");
    let next = questions.next();
    await spoke.ready;
    console.log("ready");
    for (let result; !(result = await next).done;) {
      next = questions.next();
      pubSub.publish("answered", { twice: result.value.n * 2 });
    }`,
  );
  await using other = new Running([
    Deno.execPath(),
    ...[
      "run",
      "--quiet",
      "--no-prompt",
      "--no-check",
      "--config",
      config,
      "--allow-net",
      "--allow-env",
      "--allow-read",
    ],
    ...[program, hub.wsUrl],
  ]);
  assert.equal(await other.stdout.next(), "ready");

  await using spoke = new Spoke(hub.wsUrl);
  const pubSub = createPubSub<{ said: [room: string, { n: number }]; answered: [{ twice: number }] }>({
    eventTarget: spoke,
  });
  const answers = pubSub.subscribe("answered");
  let next = answers.next();
  await within(spoke.ready, "readiness");
  for (let n = 1; n <= 20; n++) {
    pubSub.publish("said", "garden", { n: 1000 });
    pubSub.publish("said", "kitchen", { n });
    const { value } = await within(next, `answer ${n}`);
    next = answers.next();
    assert.deepEqual(value, { twice: 2 * n });
  }
  await answers.return();
});
