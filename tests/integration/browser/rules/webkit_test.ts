/** The rules of the dashboard in WebKit, on SQLite. */
import { WEBKIT } from "../engines.ts";
import { testRules } from "./mod.ts";

testRules(WEBKIT, "sqlite");
