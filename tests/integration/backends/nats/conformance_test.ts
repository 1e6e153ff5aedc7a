/** The conformance suite on NATS, which does not keep the order of jobs. */
import { NatsBus } from "../../../../lib/backends/nats/mod.ts";
import { defineStoringBackend } from "../../../../lib/conformance/backend.ts";
import { testDelayedEvents } from "../../../../lib/conformance/delayed.ts";
import { testEvents } from "../../../../lib/conformance/events.ts";
import { testGaps } from "../../../../lib/conformance/gaps.ts";
import { testModel } from "../../../../lib/conformance/model/property.ts";
import { testPeriods } from "../../../../lib/conformance/periods.ts";
import { testRetained, testRetainedAfterRemoval } from "../../../../lib/conformance/retained.ts";
import { testEngineWork, testWork } from "../../../../lib/conformance/work.ts";
import { NatsServer } from "./nats_server.ts";

const jetStream = defineStoringBackend("a NATS stream", async (stack) => {
  const server = stack.use(await NatsServer.start({ jetStream: true }));
  let buses = 0;
  return () => {
    const stream = `bus${++buses}`;
    const open = () => new NatsBus(server.url(stream), { stream, createStream: true });
    return {
      open,
      async remove({ length }, count) {
        await using bus = open();
        await bus.prune({ keep: length - count });
      },
    };
  };
});

testEvents({ name: "NATS", open: async (stack) => stack.use(new NatsBus(stack.use(await NatsServer.start()).url())) });
testEvents(jetStream);
testPeriods(jetStream);
testGaps(jetStream);
testModel(jetStream);
testRetained(jetStream);
testRetainedAfterRemoval(jetStream, { hasDelayedEvents: NatsServer.hasSchedules });
if (NatsServer.hasSchedules) testDelayedEvents(jetStream);
testWork(jetStream);
testEngineWork(jetStream);
