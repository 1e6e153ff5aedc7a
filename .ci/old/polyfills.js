/** The parts of Deno 2.9 that the smoke test needs, for the base of Deno 2.4. docs/guides/install.md lists each. */

Uint8Array.fromBase64 = (text) => Uint8Array.from(atob(text), (character) => character.charCodeAt(0));
Uint8Array.prototype.toHex = function () {
  return Array.from(this, (byte) => byte.toString(16).padStart(2, "0")).join("");
};

// This blocks, but the smoke test holds no such lock for long.
Deno.FsFile.prototype.tryLockSync = function (exclusive) {
  this.lockSync(exclusive);
  return true;
};

// Its SQLite blocks the event loop for 5 s while it waits for a lock, returns no rows as arrays, and binds no `?1`.
const { prototype } = process.getBuiltinModule("node:sqlite").DatabaseSync;
const { prepare } = prototype;
prototype.prepare = function (sql) {
  this.exec("PRAGMA busy_timeout = 0");
  const numbers = Array.from(sql.matchAll(/\?(\d)/g), ([, number]) => Number(number));
  const statement = prepare.call(this, sql.replace(/\?\d/g, "?"));
  for (const method of numbers.length > 0 ? ["all", "get", "run"] : []) {
    const execute = statement[method].bind(statement);
    statement[method] = (...values) => execute(...numbers.map((number) => values[number - 1]));
  }
  const all = statement.all.bind(statement);
  statement.setReturnArrays = () => statement.all = (...values) => all(...values).map(Object.values);
  return statement;
};

// That base refuses a Unix socket among the network permissions of a worker.
globalThis.Worker = class extends Worker {
  constructor(module, options) {
    const { permissions } = options.deno ?? {};
    if (permissions) permissions.net = permissions.net.filter((scope) => !scope.startsWith("unix:"));
    super(module, options);
  }
};

// Its `node:http` takes no stream in place of a socket, so it cannot run the transport `ws`.
if (Deno.args[0] === "hub" && !Deno.args.includes("--transport")) {
  Object.defineProperty(Deno, "args", { value: [...Deno.args, "--transport", "deno"] });
}

// Its timers are numbers, and the Redis client expects those of Node.
Number.prototype.unref = function () {
  Deno.unrefTimer(Number(this));
};
