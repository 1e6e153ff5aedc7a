/** Installs and removes the `.deb` and the `.rpm` in a copy of this machine, in which systemd runs. */
import assert from "node:assert/strict";
import { PACKAGE_METADATA } from "../../../tools/release/about.ts";
import { bootCopy } from "./machine_copy.ts";
import { Podman } from "./podman.ts";

/**
 * The commands that install or update, and remove each format. rpm ignores dependencies, since dpkg has installed the
 * libraries of this machine. dpkg skips the triggers of other packages, such as the index of manual pages, since they
 * are slow.
 */
const FORMATS = {
  deb: { install: "dpkg --no-triggers --install", remove: "dpkg --no-triggers --purge" },
  rpm: { install: "rpm --upgrade --force --nodeps", remove: "rpm --erase" },
} as const;

for (const format of ["deb", "rpm"] as const) {
  const { install, remove } = FORMATS[format];
  Deno.test(`the .${format} installs ollie, its manual, completions and units, and removes them`, async () => {
    await using podman = new Podman();
    const run = await bootCopy(podman, format);

    // Debian 11 cannot unpack a .deb with zstd.
    if (format === "deb") assert.equal(await run("grep -ao 'data\\.tar\\.[a-z]*' /mnt/ollie.deb"), "data.tar.gz");
    await run(`${install} /mnt/ollie.${format}`);
    assert.equal(await run("ollie --version; command -v ollie"), `ollie ${PACKAGE_METADATA.version}\n/usr/bin/ollie`);
    assert.match(await run("man --where ollie"), /^\/usr\/share\/man\/man1\/ollie\.1$/m);
    assert.match(await run("grep Deno /usr/share/licenses/ollie/THIRD_PARTY_NOTICES"), /the Deno authors/);
    const completed = `bash -c '. /usr/share/bash-completion/completions/ollie; complete -p ollie'`;
    assert.match(await run(completed), /^complete .* ollie$/);

    const units = "ollie-hub@shop ollie-serve9p@shop";
    await run(`systemctl enable --now ${units}`);
    await run("ollie pub -d red ws://127.0.0.1:8080 color");
    assert.equal(await run("ollie 9p -a unix:/run/ollie/shop/9p read topics/color"), "red");
    assert.equal(
      await run("ollie backup /var/lib/ollie/shop /var/backups/shop; ollie events /var/backups/shop"),
      "red",
    );

    const processes = async (): Promise<string[]> =>
      (await run(`systemctl show --property MainPID ${units}`)).match(/\d+/g) ?? [];
    const before = await processes();
    await run(`${install} /mnt/ollie.${format}`);
    const after = await processes();
    assert.deepEqual([before.length, after.length], [2, 2]);
    assert(after.every((pid) => !before.includes(pid)), `${before} became ${after}`);
    assert.equal(await run(`systemctl is-active ${units}`), "active\nactive");

    await run(`${remove} ollie`);
    assert.equal(await run("find /etc /usr -name '*ollie*' -not -name '*collie*'; pgrep ollie || true"), "");
    assert.equal(await run("ls /var/lib/ollie"), "shop");
  });
}
