/** Installs and removes the `.deb` and the `.rpm` in a copy of this machine, in which systemd runs. */
import assert from "node:assert/strict";
import { ABOUT } from "../../../tools/release/about.ts";
import { linuxPackage } from "../../../tools/release/linux_packages.ts";
import { until } from "../../support/deadline.ts";
import { OPTIONS, Podman } from "./podman.ts";
import { target, unpackTo } from "./unpacked.ts";

const REPOSITORY = "https://example.com/ollie";

/**
 * The commands that install or update, and remove each format. rpm ignores dependencies, since dpkg has installed the
 * libraries of this machine. dpkg skips the triggers of other packages, such as the index of manual pages, since they
 * are slow.
 */
const FORMATS = {
  deb: { install: "dpkg --no-triggers --install", remove: "dpkg --no-triggers --purge" },
  rpm: { install: "rpm --upgrade --force --nodeps", remove: "rpm --erase" },
} as const;

/**
 * The copy takes space only for changed files. systemd needs these capabilities to confine services. The container is
 * not privileged, since systemd would then change settings of this machine's kernel.
 */
const COPY = [
  "--tmpfs=/tmp:notmpcopyup",
  "--tmpfs=/run:notmpcopyup",
  "--systemd=always",
  "--cap-add=SYS_ADMIN,SYS_PTRACE,SYS_RESOURCE",
  "--rootfs",
  "/:O",
];

for (const format of ["deb", "rpm"] as const) {
  const { install, remove } = FORMATS[format];
  Deno.test(`the .${format} installs ollie, its manual, completions and units, and removes them`, async () => {
    assert(target !== undefined);
    await using podman = new Podman();
    const { path } = podman;
    await unpackTo(`${path}/unpacked`);
    await linuxPackage(format, target, `${path}/unpacked`, `${path}/ollie.${format}`, REPOSITORY);

    const options = ["--detach", "--name=copy", `--volume=${path}:/mnt:ro`, ...OPTIONS, ...COPY];
    const started = await podman.run("run", ...options, "/lib/systemd/systemd", "--unit=basic.target");
    assert.equal(started.code, 0, started.stderr);
    await until("systemd", async () => {
      return (await podman.run("exec", "copy", "systemctl", "is-active", "basic.target")).code === 0;
    });
    const run = async (script: string) => {
      const { code, stdout, stderr } = await podman.run("exec", "copy", "sh", "-ec", script);
      assert.equal(code, 0, `${script}: ${stderr}`);
      return stdout;
    };

    // Debian 11 cannot unpack a .deb with zstd.
    if (format === "deb") assert.equal(await run("grep -ao 'data\\.tar\\.[a-z]*' /mnt/ollie.deb"), "data.tar.gz");
    await run(`${install} /mnt/ollie.${format}`);
    assert.equal(await run("ollie --version; command -v ollie"), `ollie ${ABOUT.version}\n/usr/bin/ollie`);
    assert.match(await run("man --where ollie"), /^\/usr\/share\/man\/man1\/ollie\.1$/m);
    const completed = `bash -c '. /usr/share/bash-completion/completions/ollie; complete -p ollie'`;
    assert.match(await run(completed), /^complete .* ollie$/);

    const units = "ollie-hub@shop ollie-serve9p@shop";
    await run(`systemctl enable --now ${units}`);
    await run("ollie pub -d red ws://127.0.0.1:8080 color");
    assert.equal(await run("ollie 9p -a unix:/run/ollie/shop/9p read topics/color"), "red");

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
