/** Replaces the calls of Deno that fail under Wine 10 even without Ollie. Only `deno task emulate` uses it. */
if (!globalThis.hasWineWorkarounds) {
  globalThis.hasWineWorkarounds = true;
  const { renameSync, FsFile: { prototype: { unlockSync } } } = Deno;

  // Wine unlocks the file, but reports a lock violation.
  Deno.FsFile.prototype.unlockSync = function () {
    try {
      unlockSync.call(this);
    } catch (error) {
      if (!error.message.includes("(os error 33)")) throw error;
    }
  };

  // Wine cannot replace an open file.
  Deno.renameSync = (from, to) => {
    try {
      renameSync(from, to);
    } catch (error) {
      if (!(error instanceof Deno.errors.PermissionDenied)) throw error;
      renameSync(to, `${to}.${crypto.randomUUID()}`);
      renameSync(from, to);
    }
  };

  // Wine has no junctions.
  Deno.symlink = Deno.rename;
}
