/** Stored sessions go on in a copy of a directory by rsync. */
import { testCopy } from "../../../servers/mqtt/copied_sessions_suite.ts";

testCopy("rsync of a directory", { from: "dir", script: "rsync -a old/ new/" });
