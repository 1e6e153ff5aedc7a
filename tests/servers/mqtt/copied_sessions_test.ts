/** Stored sessions go on in a backup of their bus, and after a move to a SQLite bus. */
import { testCopy } from "./copied_sessions_suite.ts";

testCopy("cp -a of a directory", { from: "dir", script: "cp -a old new" });
testCopy("tar of a directory", { from: "dir", script: "mkdir new && tar -cC old . | tar -xC new" });
testCopy("the loss of the index", { from: "dir", script: "mv old new && rm -r new/index", losesPositions: true });
testCopy("cp of a SQLite bus", { from: "sqlite", script: "cp old new" });
testCopy("ollie backup of a directory", { from: "dir", script: "ollie backup ./old new", isLive: true });
testCopy("ollie backup of a SQLite bus", { from: "sqlite", script: "ollie backup sqlite:old new", isLive: true });
testCopy("a move from a directory", { from: "dir", to: "sqlite", script: "ollie move ./old sqlite:new" });
testCopy("a move from a SQLite bus", { from: "sqlite", script: "ollie move sqlite:old sqlite:new" });
