/** Stored sessions go on in the backups of a directory that need rsync or sqlite3. */
import { quoteShellWord } from "../../../../lib/platform/encoding/printable.ts";
import { testCopy } from "../../../servers/mqtt/copied_sessions_suite.ts";

const BACKUP_SCRIPT = Deno.readTextFileSync(new URL("../../../../docs/operations/backup-bus", import.meta.url));

testCopy("rsync of a directory", { from: "dir", script: "rsync -a old/ new/" });
testCopy("the backup script", {
  from: "dir",
  script: `sh -ec ${quoteShellWord(BACKUP_SCRIPT)} - old new`,
  isLive: true,
});
