/** The container image in Podman: with a read-only root, without privileges, and with the hub as process 1. */
import assert from "node:assert/strict";
import { PACKAGE_METADATA } from "../../../tools/release/about.ts";
import { writeImage } from "../../../tools/release/image.ts";
import { until } from "../../support/deadline.ts";
import { OPTIONS as COMMON, Podman } from "./podman.ts";
import { unpackTo } from "./unpacked.ts";

const IMAGE = `localhost/ollie:${PACKAGE_METADATA.version}`;

const OPTIONS = ["--read-only", "--cap-drop=all", ...COMMON];

async function loadImage(podman: Podman): Promise<void> {
  await unpackTo(`${podman.path}/unpacked`);
  await writeImage(`${podman.path}/unpacked`, `${podman.path}/image.tar`);
  assert.equal((await podman.run("load", "--quiet", "--input", `${podman.path}/image.tar`)).code, 0);
}

Deno.test("the image serves a healthy hub, and stops it on SIGTERM", async () => {
  await using podman = new Podman();
  await loadImage(podman);

  const help = await podman.run("run", "--rm", ...OPTIONS, IMAGE, "--version");
  assert.deepEqual(help, { code: 0, stdout: `ollie ${PACKAGE_METADATA.version}`, stderr: "" });

  const secrets = `${podman.path}/secrets`;
  Deno.mkdirSync(secrets);
  Deno.writeTextFileSync(`${secrets}/tokens`, "secret ann all\n");
  const volume = `${secrets}:/run/secrets:ro`;
  const started = await podman.run("run", "--detach", "--name", "hub", ...OPTIONS, "--volume", volume, IMAGE);
  assert.equal(started.code, 0, started.stderr);
  await until("a healthy hub", async () => (await podman.run("healthcheck", "run", "hub")).code === 0);

  await podman.run("cp", "hub:/usr/share/licenses/ollie/THIRD_PARTY_NOTICES", podman.path);
  const notices = Deno.readTextFileSync(`${podman.path}/THIRD_PARTY_NOTICES`);
  for (const text of ["the Deno authors", "\nlibc6 ", "GCC RUNTIME LIBRARY EXCEPTION", "Version 2.1, February 1999"]) {
    assert(notices.includes(text), text);
  }

  const ollie = ["exec", "hub", "/usr/bin/ollie"];
  const hub = "ws://:secret@127.0.0.1:8080";
  assert.equal((await podman.run(...ollie, "pub", "--data", "red", hub, "color")).code, 0);
  assert.equal((await podman.run(...ollie, "sub", "--format", "text", "/bus")).stdout, "color red");

  // Replace the file, as `ollie token` does.
  Deno.writeTextFileSync(`${secrets}/new`, "other ann all\n");
  Deno.renameSync(`${secrets}/new`, `${secrets}/tokens`);
  await until("the end of the old token", async () => {
    return (await podman.run(...ollie, "pub", "--data", "blue", hub, "color")).stderr.includes("token");
  });
  assert.equal(
    (await podman.run(...ollie, "pub", "--data", "blue", hub.replace("secret", "other"), "color")).code,
    0,
  );

  await podman.run("kill", "--signal", "TERM", "hub");
  assert.equal((await podman.run("wait", "hub")).stdout, "0");
});

Deno.test("the image backs up the database of its running hub", async () => {
  await using podman = new Podman();
  await loadImage(podman);
  const bus = "sqlite:/bus/bus.db";
  await podman.run("run", "--detach", "--name", "hub", ...OPTIONS, IMAGE, "hub", bus);
  await until("a healthy hub", async () => (await podman.run("healthcheck", "run", "hub")).code === 0);
  const run = (...args: string[]) => podman.run("exec", "hub", "/usr/bin/ollie", ...args);
  for (const [color, stored] of [["red", "red"], ["blue", "red\nblue"]]) {
    await run("pub", "--data", color, "ws://127.0.0.1:8080", "color");
    assert.deepEqual(await run("backup", bus, "/bus/backup.db"), { code: 0, stdout: "", stderr: "" });
    assert.equal((await run("events", "sqlite:/bus/backup.db")).stdout, stored);
  }
});

Deno.test("each user can publish to /bus and serve it, also after another user", async () => {
  await using podman = new Podman();
  await loadImage(podman);
  // Podman may give a new volume to the user of its first container. So the default user comes first.
  const users = ["65532:65532", "1234", "1234:0", "4321:4321", "0"];
  const getOptions = (user: string) => [...OPTIONS, "--user", user, "--volume", "events:/bus", IMAGE];
  for (const user of users) {
    const published = await podman.run("run", "--rm", ...getOptions(user), "pub", "--data", user, "/bus", "user");
    assert.deepEqual({ user, ...published }, { user, code: 0, stdout: "", stderr: "" });
  }

  await podman.run("run", "--detach", "--name", "hub", ...getOptions("1234"), "hub", "/bus");
  await until("a healthy hub", async () => (await podman.run("healthcheck", "run", "hub")).code === 0);
  const served = await podman.run("exec", "hub", "/usr/bin/ollie", "events", "--format", "text", "ws://127.0.0.1:8080");
  assert.deepEqual(served, { code: 0, stdout: users.map((user) => `user ${user}`).join("\n"), stderr: "" });
});
