/** `ollie work --persistent` on NATS. */
import { checkAnswers, checkCrash, checkReplies } from "../../../cli/commands/work/persistent/rules.ts";
import { NatsServer } from "./nats_server.ts";

for (
  const [name, check] of [
    ["a persistent command gives each kind of answer", checkAnswers],
    ["a job that crashes its persistent command dies alone", checkCrash],
    ["the results of a persistent command answer requests", checkReplies],
  ] as const
) {
  Deno.test(`on NATS, ${name}`, async () => {
    await using server = await NatsServer.start({ jetStream: true });
    await check(server.url());
  });
}
