/** Paths that another user has prepared, honest setups that look like them, and the way to trust a path. */
import assert from "node:assert/strict";
import { Machine } from "../../support/machine.ts";
import { shell } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const TAKEN = /belongs to the user 61003.* OLLIE_TRUSTED_PATHS=\S+\/(tmp|open)\/\w+ /;
const LEAVES_TRUST = /belongs to the user 61003, and is a symbolic link to an untrusted path/;

/** The user 61003 takes the name `late` just before its victim opens it, or creates it. With $WITHDRAW, it then goes. */
const RACE_SOURCE = `
  #define _GNU_SOURCE
  #include <fcntl.h>
  #include <stdarg.h>
  #include <stdlib.h>
  #include <string.h>
  #include <sys/stat.h>
  #include <unistd.h>
  int open64(const char *path, int flags, ...) {
    va_list args;
    va_start(args, flags);
    int isLate = !strcmp(basename(path), "late");
    if (isLate) fchown(openat(AT_FDCWD, path, O_CREAT, 0666), 61003, -1);
    int descriptor = openat(AT_FDCWD, path, flags, va_arg(args, int));
    if (isLate && getenv("WITHDRAW")) unlink(path);
    return descriptor;
  }
  int mkdir(const char *path, mode_t mode) {
    if (!strcmp(basename(path), "late") && !mkdirat(AT_FDCWD, path, 0777)) chown(path, 61003, -1);
    return mkdirat(AT_FDCWD, path, mode);
  }`;

/** Returns a machine with `../tmp`, which is like `/tmp`, and `../open`, which lacks the sticky bit. */
async function createMachine(): Promise<Machine> {
  const machine = new Machine(0o2770);
  await machine.succeed("root", "mkdir -m 1777 ../tmp; mkdir -m 777 ../open; ollie token add tokens ann --all");
  return machine;
}

/** Runs a subcommand that must exit at once, and returns its error. */
async function readRefusal(machine: Machine, script: string, user: "root" | "member" = "root"): Promise<string> {
  const { code, stderr } = await machine.run(user, script.replace("ollie ", "timeout 20 ollie "));
  assert.equal(code, 1, `${script}\n${stderr}`);
  return stderr;
}

Deno.test("each user refuses a path below a name that another one has taken", async () => {
  using machine = await createMachine();
  await machine.succeed("reader", "umask 0; mkdir -p ../tmp/app/in; ollie pub -d x ../tmp/app/bus a");
  await machine.succeed("root", "ln -s ../tmp/app/bus link");
  for (
    const script of [
      "ollie work -g g --drain ../tmp/app/bus -- true",
      "ollie pub -d x ../tmp/app/new/bus a",
      "ollie pub -d x sqlite:../tmp/app/a.db a",
      "ollie events ./link",
      "cd ../tmp/app/in; ollie events ../bus",
      "ollie doctor ../tmp/app/bus",
      "ollie hub --listen 0 ../tmp/app/bus",
      "ollie sub --cursor ../tmp/app/seen ./own",
      "ollie token add ../tmp/app/tokens ann --all",
    ]
  ) assert.match(await readRefusal(machine, script), TAKEN, script);
  assert.match(await readRefusal(machine, "ollie pub -d x ../tmp/app/bus a", "member"), TAKEN);
});

Deno.test("a planted link is refused although .. follows it", async () => {
  using machine = await createMachine();
  await machine.succeed("reader", "umask 0; mkdir in; touch tokens; ln -s ~/in ../tmp/app");
  for (const script of ["ollie pub -d x ../tmp/app/../bus a", "ollie hub --listen 0 --tokens ../tmp/app/../tokens"]) {
    assert.match(await readRefusal(machine, script), /belongs to the user 61003.*; choose another path\n/, script);
  }
});

Deno.test("no option takes a file that another user has planted", async () => {
  using machine = await createMachine();
  await machine.succeed("reader", "umask 0; touch ../tmp/file ../open/file; mkfifo ../tmp/pipe");
  for (
    const script of [
      ...["tmp/file", "tmp/pipe", "open/file"].map((path) => `ollie hub --listen 0 --tokens ../${path}`),
      "ollie hub --listen 0 --jwt-audience a --jwks ../tmp/file",
      "ollie hub --listen 0 --jwt-audience a --jwt-secret-file ../tmp/file",
      "ollie hub --listen 0 --cert ../tmp/file --key tokens",
      "ollie hub --listen 0 --cert tokens --key ../tmp/file",
      "ollie token list ../tmp/file",
      "ollie token add tokens hook --pub a --secret-file ../tmp/file",
      "OLLIE_CA=../tmp/file ollie pub -d x wss://localhost:1 a",
      "NATS_CREDS=../tmp/file ollie pub -d x nats://localhost:1/app a",
    ]
  ) assert.match(await readRefusal(machine, script), TAKEN, script);
});

Deno.test("a hub reloads no tokens that another user has planted", async () => {
  using machine = await createMachine();
  await machine.succeed("root", "cp tokens ../open/tokens");
  await using hub = machine.start("root", "hub --listen 0 --tokens ../open/tokens");
  await hub.stderr.next();
  await machine.succeed("reader", "ollie token add tokens eve --all; mv -f tokens ../open/tokens");
  while (!TAKEN.test(await hub.stderr.next() ?? assert.fail("it has exited")));
});

Deno.test("a name that another user takes after the check is refused", async () => {
  using machine = await createMachine();
  await machine.succeed("root", `cc -shared -fPIC -o race.so -xc - <<< '${RACE_SOURCE}'`);
  const race = "rm -rf ../tmp/late; LD_PRELOAD=./race.so";
  for (const args of ["pub -d x ../tmp/late/bus a", "hub --listen 0 ../tmp/late/bus", "token list ../tmp/late"]) {
    assert.match(await readRefusal(machine, `${race} ollie ${args}`), TAKEN, args);
  }
  assert.match(await readRefusal(machine, `${race} WITHDRAW=1 ollie token list ../tmp/late`), /removed or replaced/);
});

Deno.test("a waiting subscriber refuses the bus that another user creates below a taken name", async () => {
  using machine = await createMachine();
  await using subscriber = machine.start("member", "sub ../tmp/app/bus");
  await subscriber.stderr.next();
  await machine.succeed("reader", "umask 0; mkdir -p ../tmp/app/bus/events; ollie pub -d x ../tmp/app/bus a");
  assert.match(await subscriber.stderr.next() ?? "", TAKEN);
});

Deno.test("a user reads the tokens of honest setups", async () => {
  using machine = await createMachine();
  // Kubernetes mounts a Secret with the mode 1777, and a ConfigMap with 777.
  await machine.succeed(
    "root",
    `chmod 644 tokens; for mount in ../tmp ../open; do
      mkdir -m 755 $mount/..1; cp -p tokens $mount/..1; ln -s ..1 $mount/..data; ln -s ..data/tokens $mount/tokens
    done
    install -m 644 -o 61001 tokens ../shared; install tokens ../tmp/own; ln -s tmp ../link`,
  );
  for (const path of ["../tmp/tokens", "../open/tokens", "../shared/tokens", "../link/own", "<(cat ../tmp/own)"]) {
    for (const user of ["root", "member"] as const) {
      assert.match(await machine.succeed(user, `ollie token list ${path}`), /ann/);
    }
  }
});

Deno.test("OLLIE_TRUSTED_PATHS lets a user through to the named paths alone", async () => {
  using machine = await createMachine();
  await machine.succeed("reader", "umask 0; mkdir ../tmp/app ../tmp/app2; ollie token add ../tmp/app/tokens ann --all");
  await machine.succeed("root", "ln -s ../tmp link");
  const variable = `OLLIE_TRUSTED_PATHS=/missing::${machine.path}/root/link/app`;
  for (const bus of ["link/app/bus", "sqlite:../tmp/app/a.db"]) {
    const script = `export ${variable}; ollie pub -d x ${bus} a; ollie doctor ${bus} > /dev/null
      ollie work -g g -e a --drain ${bus} -- ollie pub -d done -t b; ollie sub -m -c 1 -f raw -e b ${bus}`;
    assert.equal((await machine.succeed("root", script)).trim(), "done");
    await using hub = machine.start("root", `hub --listen 0 --tokens ../tmp/app/tokens ${bus}`, variable);
    while (!/ws:|http:/.test(await hub.stderr.next() ?? assert.fail("it has exited")));
  }
  for (const path of ["../tmp/app2/bus", "../tmp/app/../app2/bus"]) {
    assert.match(await readRefusal(machine, `${variable} ollie pub -d x ${path} a`), TAKEN);
  }
});

Deno.test("a trusted path does not extend through a link of another user", async () => {
  using machine = await createMachine();
  await machine.succeed(
    "reader",
    "umask 0; cd ../tmp; touch tokens; ln -s / root; ln -s . here; mkdir app; ln -s .. app/up",
  );
  await machine.succeed("root", "ln -s ../tmp/root chain");
  for (const trusted of ["../tmp/root", "../tmp/here/tokens", "chain", "../tmp/app/up"]) {
    const script = `OLLIE_TRUSTED_PATHS=${trusted} ollie token list ../tmp/tokens`;
    assert.match(await readRefusal(machine, script), TAKEN, trusted);
  }
  for (
    const [trusted, args] of [
      ["../tmp/here", "token list ../tmp/here/tokens"],
      ["../tmp/here/tokens", "token list ../tmp/here/tokens"],
      ["../tmp/app", "token list ../tmp/app/up/tokens"],
      ["../tmp/app", "pub -d x ../tmp/app/up/bus a"],
      ["chain", `pub -d x sqlite:chain${machine.path}/tmp/a.db a`],
    ]
  ) assert.match(await readRefusal(machine, `OLLIE_TRUSTED_PATHS=${trusted} ollie ${args}`), LEAVES_TRUST, args);
});

Deno.test("a subscriber refuses a link that another user creates later at a trusted name", async () => {
  using machine = await createMachine();
  await machine.succeed("reader", "umask 0; ollie pub -d x ../tmp/app/bus a");
  await using subscriber = machine.start("root", "sub ../tmp/late/bus", "OLLIE_TRUSTED_PATHS=../tmp/late");
  await subscriber.stderr.next();
  await machine.succeed("reader", "ln -s app ../tmp/late");
  assert.match(await subscriber.stderr.next() ?? "", LEAVES_TRUST);
});

Deno.test("a link of another user may lead from one trusted path to another", async () => {
  using machine = await createMachine();
  await machine.succeed("reader", "umask 0; cd ../tmp; mkdir -p app/1; ln -s 1 app/current; ln -s app link");
  const script = `export OLLIE_TRUSTED_PATHS=../tmp/link:../tmp/app
    ollie pub -d x ../tmp/link/current/bus a; ollie events -f raw ../tmp/app/1/bus`;
  assert.equal((await machine.succeed("root", script)).trim(), "x");
});

for (const [volume, prepare] of [["of another user", "chown 1000"], ["with the mode 777", "chmod 777"]]) {
  Deno.test(`root without Landlock uses a volume ${volume} as the refusal says`, async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    const deno = `'${Deno.execPath()}' run --no-prompt -RW`;
    const ollie = `${deno} -E=OLLIE_TRUSTED_PATHS ${import.meta.resolve("../../../cli.ts")}`;
    const { stderr } = await shell(`${prepare} ${path}; ${ollie} pub -d x ${path}/bus a`);
    const [variable] = /OLLIE_TRUSTED_PATHS=\S+/.exec(stderr) ?? assert.fail(stderr);
    const program = `
      import { openBus } from "${import.meta.resolve("../../../mod.ts")}";
      import { trustPath } from "${import.meta.resolve("../../../mod.ts")}";
      trustPath("${path}");
      for (const address of ["${path}/bus", "sqlite:${path}/a.db"]) {
        await using bus = await openBus(address);
        await bus.publish("a", "x");
      }`;
    const result = await shell(`echo '${program}' | ${deno} - && export ${variable} &&
      ${ollie} sub -m -c 1 -f raw --cursor ${path}/seen ${path}/bus && ${ollie} events sqlite:${path}/a.db > /dev/null`);
    assert.deepEqual([result.code, result.stdout.trim()], [0, "x"], result.stderr);
  });
}
