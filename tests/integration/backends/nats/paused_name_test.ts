/** A name that gets no turn delays no other name. The check has delayed events, which an older server lacks. */
import { checkPausedName } from "../../../servers/auth/paused_name.ts";
import { testOnNats } from "./test_on_nats.ts";

const STREAM = { stream: "EVENTS" } as const;

testOnNats("a name that sits out delays no other name on NATS", STREAM, (bus) => checkPausedName(bus));
