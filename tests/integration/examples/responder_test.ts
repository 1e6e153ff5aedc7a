/** examples/responder, a shell script that answers requests. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { shell } from "../../support/ollie.ts";
import { Background, parseExamples } from "../../support/page.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const EXAMPLE = "examples/responder";
const [RESPOND, ASK] = parseExamples(`${EXAMPLE}/README.md`).map(({ code }) => code.replaceAll("~/", "./"));

function startResponder(home: string): Background {
  Deno.copyFileSync(new URL(`../../../${EXAMPLE}/respond.sh`, import.meta.url), `${home}/respond.sh`);
  return new Background(`export -f ollie\n${RESPOND}`, home);
}

Deno.test("the responder answers the request of its README", async () => {
  using home = temporaryDirectory();
  Deno.mkdirSync(`${home.path}/bus/events`, { recursive: true });
  await using _responder = startResponder(home.path);
  const { code, stdout } = await shell(ASK, { cwd: home.path });
  assert.deepEqual([code, stdout], [0, "RED"]);
});

Deno.test("the responder takes no topic from a payload", async () => {
  using home = temporaryDirectory();
  await using bus = new DirectoryBus(`${home.path}/bus`);
  await bus.publish("upper", "door.front open");
  await bus.publish("upper", "a\ndoor.back open", { headers: { "reply-to": "reply.1" } });
  await using answers = bus.subscribe(">");
  await answers.ready;
  await using _responder = startResponder(home.path);
  const { value } = await answers.next();
  assert.deepEqual([value?.topic, value?.text()], ["reply.1", "A\nDOOR.BACK OPEN"]);
});
