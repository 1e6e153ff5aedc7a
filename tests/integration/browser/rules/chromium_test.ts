/** The rules of the dashboard in Chromium, on a directory. */
import { CHROMIUM } from "../engines.ts";
import { testRules } from "./mod.ts";

testRules(CHROMIUM, "directory");
