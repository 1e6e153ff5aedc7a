/** The rules of the dashboard in Firefox, on SQLite. */
import { FIREFOX } from "../engines.ts";
import { testRules } from "./mod.ts";

testRules(FIREFOX, "sqlite");
