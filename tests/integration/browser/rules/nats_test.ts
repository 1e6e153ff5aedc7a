/** The rules of the dashboard in Chromium, on NATS. */
import { CHROMIUM } from "../engines.ts";
import { testRules } from "./mod.ts";

testRules(CHROMIUM, "nats");
