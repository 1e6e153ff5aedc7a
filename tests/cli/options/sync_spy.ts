/** A preload for ollie, which prints a line for each commit, and each sync of an event file with the topic `n`. */
import { DatabaseSync } from "node:sqlite";

/** The value of `PRAGMA synchronous` from which SQLite syncs each commit. */
const SYNCHRONOUS_FULL = 2;

const { openSync } = Deno;
Deno.openSync = (path, options) => {
  const file = openSync(path, options);
  const sync = file.sync.bind(file);
  if (String(path).endsWith("_n")) file.sync = () => sync().then(() => console.log("synced event"));
  return file;
};

const { prepare } = DatabaseSync.prototype;
DatabaseSync.prototype.prepare = function (text) {
  const statement = prepare.call(this, text);
  if (text !== "COMMIT") return statement;
  const run = statement.run.bind(statement);
  statement.run = () => {
    const isSynced = prepare.call(this, "PRAGMA synchronous").get()?.synchronous === SYNCHRONOUS_FULL;
    console.log(isSynced ? "synced commit" : "commit");
    return run();
  };
  return statement;
};

/** A preload does not reach the worker of a server, so that imports this module first. */
globalThis.Worker = class extends Worker {
  constructor(module: string | URL, options?: WorkerOptions) {
    const imports = [import.meta.url, module].map((url) => `import ${JSON.stringify(url)};`);
    super(`data:text/javascript,${encodeURIComponent(imports.join(""))}`, options);
  }
};
