/** Attacks of one local user on another, through the files of a bus. */
import assert from "node:assert/strict";
import { reserveCursorFile } from "../../../lib/core/bus/position/cursor_file.ts";
import { openRawBus } from "../../../lib/backends/mod.ts";
import { Machine, type User } from "../../support/machine.ts";
import { shell } from "../../support/ollie.ts";
import { exists, temporaryDirectory } from "../../support/temporary.ts";

/**
 * Wins each race for an attacker. A rename into a directory `events` arrives in $TARGET, as if a link had replaced that
 * directory after the last check. With $RIVAL, that user creates a directory `late` just before its victim does.
 * The directory $SWAP replaces a new temporary one. A new directory in `FILE-run` arrives in $TARGET, too.
 */
const RACE_SOURCE = `
  #define _GNU_SOURCE
  #include <fcntl.h>
  #include <stdio.h>
  #include <stdlib.h>
  #include <string.h>
  #include <sys/stat.h>
  #include <unistd.h>
  int rename(const char *from, const char *to) {
    return renameat(AT_FDCWD, from, AT_FDCWD, getenv("TARGET") && strstr(to, "/events/") ? getenv("TARGET") : to);
  }
  int mkdir(const char *path, mode_t mode) {
    if (getenv("TARGET") && strstr(path, "-run/")) path = getenv("TARGET");
    if (getenv("SWAP") && strstr(path, "unfinished-") && !rename(getenv("SWAP"), path)) return 0;
    if (getenv("RIVAL") && !strcmp(basename(path), "late") && !mkdirat(AT_FDCWD, path, 0777)) {
      chown(path, atoi(getenv("RIVAL")), -1);
    }
    return mkdirat(AT_FDCWD, path, mode);
  }`;

/** Uses up all but one of the 16 rulesets that Landlock allows a thread, and runs a command. */
const NEST_SOURCE = `
  #include <sys/prctl.h>
  #include <unistd.h>
  int main(int count, char **args) {
    unsigned long long makeBlockDevice = 1 << 11;
    prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    for (int i = 0; i < 15; i++) syscall(446, syscall(444, &makeBlockDevice, 8, 0), 0);
    return execvp(args[1], args + 1);
  }`;

/** Lets each event's file lead to $SECRET, as if a link had replaced `events` after the last check. */
const READ_SOURCE = `
  #define _GNU_SOURCE
  #include <fcntl.h>
  #include <stdarg.h>
  #include <stdlib.h>
  #include <string.h>
  #include <unistd.h>
  int open64(const char *path, int flags, ...) {
    va_list args;
    va_start(args, flags);
    return openat(AT_FDCWD, strstr(path, "/events/") ? getenv("SECRET") : path, flags, va_arg(args, int));
  }`;

/** Returns a machine with a shared bus, `../race.so`, and `../tmp`, which is like `/tmp`. */
async function createMachine(): Promise<Machine> {
  const machine = new Machine(0o2770);
  Deno.writeTextFileSync(`${machine.path}/race.c`, RACE_SOURCE);
  await machine.succeed("root", "cd ..; cc -shared -fPIC -o race.so race.c; chmod 755 race.so; mkdir -m 1777 tmp");
  return machine;
}

const RACE = "LD_PRELOAD=../race.so";

const REDIRECTS: readonly (readonly [victim: User, place: string, target: string, args: string])[] = [
  ["root", "its home", "planted", "pub -d x $bus a"],
  ["member", "its home", "planted", "pub -d x $bus a"],
  ["root", "the directory of its cursor", "planted", "link --cursor seen ./own $bus"],
  ["root", "the other bus of a link", "own/events/planted", "link --cursor seen ./own $bus"],
];

for (const [victim, place, target, args] of REDIRECTS) {
  Deno.test(`a writer of a bus cannot redirect an event of ${victim} into ${place}`, async () => {
    using machine = await createMachine();
    await machine.succeed(victim, "ollie pub -d x ./own a");
    await using running = machine.start(victim, args, `${RACE} TARGET=${target}`);
    while (!/permission denied/i.test(await running.stderr.next() ?? assert.fail("it has exited")));
    assert(!exists(`${machine.path}/${victim}/${target}`));
  });
}

Deno.test("a writer of a bus cannot redirect an event of root's hub", async () => {
  using machine = await createMachine();
  await using hub = machine.start("root", "hub --listen 0 $bus", `${RACE} TARGET=planted`);
  await hub.stderr.next();
  const [url] = /\w+:\/\/\S+/.exec(await hub.stderr.next() ?? assert.fail("it has exited")) ?? assert.fail();
  assert.match((await machine.run("member", `ollie pub -d x ${url} a`)).stderr, /permission denied/);
  assert(!exists(`${machine.path}/root/planted`));
});

for (const bus of ["$bus", "sqlite:$bus/a.db"]) {
  Deno.test(`the command of a job stays free on ${bus}`, async () => {
    using machine = new Machine(0o2770);
    const job = "sh -c 'grep NoNewPrivs /proc/self/status > seen'";
    const script = `ollie pub -d x ${bus} a; ollie work -g g --drain ${bus} -- ${job}; cat seen`;
    assert.equal(await machine.succeed("root", script), "NoNewPrivs:\t0\n");
  });

  Deno.test(`a confined subscriber resumes at its cursor on ${bus}`, async () => {
    using machine = new Machine(0o2770);
    const read = `ollie sub -m -f raw --cursor seen ${bus} -c`;
    const script = `seq 1200 | ollie pub --lines ${bus} a; ${read} 1100 > /dev/null; ${read} 1`;
    assert.equal((await machine.succeed("root", script)).trim(), "1101");
  });
}

Deno.test("root follows no link that the owner of a directory has planted", async () => {
  using machine = new Machine(0o2770);
  await machine.succeed("root", "mkdir secret; ollie pub -d x ./own a");
  await machine.succeed("owner", "ln -s ../root/secret link; ln -s ../root/secret/file file");
  for (
    const args of [
      "pub -d x ../owner/link a",
      "pub -d x ../owner/link/bus a",
      "pub -d x sqlite:../owner/link/a.db a",
      "sub -c 1 --cursor ../owner/link/seen ./own",
      "token add ../owner/file alice --all",
    ]
  ) assert.match((await machine.run("root", `ollie ${args}`)).stderr, /link that another user may have created/, args);
  assert.equal(await machine.succeed("root", "ls secret"), "");
});

Deno.test("each user refuses a bus whose name another one has taken in a sticky directory", async () => {
  using machine = await createMachine();
  await machine.succeed("reader", "cd ../tmp; mkdir -m 777 a a/events a/tmp; ln -s $bus link; touch a.db");
  for (
    const script of [
      ...["pub -d x", "events", "stat", "doctor", "hub --listen 0", "link $bus"].map((args) =>
        `ollie ${args} ../tmp/a`
      ),
      "ollie work -g g --drain ../tmp/a -- true",
      "ollie pub -d x ../tmp/link/ a",
      "ollie pub -d x sqlite:../tmp/a.db a",
      "umask 022; . <(ollie completions --pub); ollie_pub -d x ../tmp/a a",
    ]
  ) assert.match((await machine.run("member", script)).stderr, /belongs to the user 61003/, script);
  const late = await machine.run("root", `${RACE} RIVAL=61003 ollie pub -d x ../tmp/late a`);
  assert.match(late.stderr, /belongs to the user 61003/);
  await machine.succeed("root", "SUDO_UID=61003 ollie pub -d x ../tmp/a a");
});

Deno.test("root refuses a key for Iroh that another user has planted", async () => {
  using machine = await createMachine();
  await machine.succeed("reader", "umask 077; printf %064d 1 > ../tmp/key");
  await using hub = machine.start("root", "hub --listen 0 --iroh --iroh-key ../tmp/key");
  assert.match(await hub.stderr.next() ?? "", /belongs to the user 61003/);
});

Deno.test("no user can plant a journal beside a database in a sticky directory", async () => {
  using machine = await createMachine();
  await machine.succeed("root", "ollie pub -d x sqlite:../tmp/a.db a; ollie prune --keep 1 sqlite:../tmp/a.db");
  assert.match((await machine.run("reader", "echo x > ../tmp/a.db-journal")).stderr, /Permission denied/);
});

Deno.test("root sets the mode of no socket that another user can replace", async () => {
  using machine = new Machine(0o2770);
  await using server = machine.start("root", "serve9p --listen unix:../owner/9p ./own");
  assert.match(await server.stderr.next() ?? assert.fail("it has exited"), /cannot listen .* sudo -u/);
});

Deno.test("a program of root refuses a bus that others can write", async () => {
  using directory = temporaryDirectory();
  Deno.chmodSync(directory.path, 0o770);
  for (const address of [directory.path, `${directory.path}/new`, `sqlite:${directory.path}/a.db`]) {
    await using bus = await openRawBus(address);
    await assert.rejects(bus.publish("a", "x"), /sudo -u/);
    await assert.rejects(bus.identity(), /sudo -u/);
  }
  assert.deepEqual([...Deno.readDirSync(directory.path)], []);
});

Deno.test("root refuses a bus that others can write if it cannot use Landlock", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  Deno.chmodSync(path, 0o770);
  const program = `'${Deno.execPath()}' run -R=${path} -W=${path} ${import.meta.resolve("../../../cli.ts")}`;
  assert.match((await shell(`${program} pub -d x ${path} a`)).stderr, /sudo -u/);
});

Deno.test("a waiting subscriber refuses the bus that another user creates in a sticky directory", async () => {
  using machine = await createMachine();
  await using subscriber = machine.start("member", "sub ../tmp/a");
  await subscriber.stderr.next();
  await machine.succeed("reader", "umask 0; mkdir -p ../tmp/a/events; ollie pub -d x ../tmp/a a");
  assert.match(await subscriber.stderr.next() ?? "", /belongs to the user 61003/);
});

Deno.test("root neither gives away nor empties a private directory that replaces its new one", async () => {
  using machine = await createMachine();
  await machine.succeed("root", "cd ../owner; mkdir secret; touch secret/key; touch -d yesterday secret");
  await machine.run("root", `${RACE} SWAP=../owner/secret ollie pub -d x ../owner/new a`);
  assert.equal(await machine.succeed("root", "stat -c '%u %a' $(find ../owner -name key -printf %h)"), "0 700\n");
});

Deno.test("a link copies from a shared bus into no private one", async () => {
  using machine = new Machine(0o2770);
  for (const to of ["./own", "sqlite:own.db", "../reader/own", "../shared/new"]) {
    await using link = machine.start("root", `link $bus ${to}`);
    const line = await link.stderr.next() ?? assert.fail("it has exited");
    assert.equal(/cannot/.test(line), to !== "../shared/new", line);
  }
});

Deno.test("a confined cursor survives a power cut that keeps its new content, but its old size", async () => {
  using machine = new Machine(0o2770);
  const path = `${machine.path}/root/seen`;
  await reserveCursorFile(path);
  const read = "ollie sub -m -f raw --cursor seen $bus -c 1";
  const script = `seq 2 | ollie pub --lines $bus a; ${read}; truncate -s ${Deno.statSync(path).size} seen; ${read}`;
  assert.match(await machine.succeed("root", script), /^1\s*[12]\s*$/);
});

for (const args of ["sub -m -c 1 $bus", "link --cursor seen $bus ../shared/copy", "work -g g --drain $bus -- cat"]) {
  Deno.test(`a writer of a bus cannot make ollie ${args} read a private bus`, async () => {
    using machine = new Machine(0o2770);
    // The hard link passes the comparison of inodes, as a file does that is checked and opened behind one link.
    await machine.succeed(
      "root",
      `cc -shared -fPIC -o read.so -xc - <<< '${READ_SOURCE}'
      ollie pub -d secret $bus a; mkdir own; ln $bus/events/* own/event`,
    );
    await using running = machine.start("root", args, "LD_PRELOAD=./read.so SECRET=own/event");
    while (!/permission denied|1 job has died/i.test(await running.stderr.next() ?? assert.fail("it has exited")));
  });
}

for (const user of ["root", "member"] as const) {
  Deno.test(`${user} backs up a shared directory twice, with its modes and its group`, async () => {
    using machine = new Machine(0o2770);
    await machine.succeed("owner", "ollie pub -d red --key k --header a=b $bus color; ollie events $bus");
    await machine.succeed(user, "ollie backup $bus copy; ollie pub -d blue $bus color; ollie backup $bus copy");
    const list = (path: string) =>
      machine.succeed(
        user,
        `cd ${path}; stat -c '%n %a %g ${user === "root" ? "%u" : ""}' . id {events,headers}{,/*} */*.db`,
      );
    assert.equal(await list("copy"), await list("$bus"));
    assert.equal(await machine.succeed(user, "ollie events ./copy"), "red\nblue\n");
  });
}

Deno.test("a writer of a backup cannot redirect root's next run, nor get a private file through the bus", async () => {
  using machine = new Machine(0o2770);
  await machine.succeed("owner", "ollie pub -d red $bus color");
  await machine.succeed("root", "mkdir -m 700 private; echo secret > private/file; ollie backup $bus copy");
  await machine.succeed("root", "rm -r copy/events; ln -s ../private copy/events");
  assert.match((await machine.run("root", "ollie backup $bus copy")).stderr, /is a symbolic link/);
  await machine.succeed("root", "rm copy/events; ln -s $PWD/private/file $bus/events/link; ollie backup $bus copy");
  const script = "stat -c '%a %u' private; ls private; grep -Rl secret copy || true";
  assert.equal(await machine.succeed("root", script), "700 0\nfile\n");
});

Deno.test("a writer of a SQLite bus cannot redirect its lock files into the directory of a cursor", async () => {
  using machine = await createMachine();
  await machine.succeed("root", "mkdir state; ollie pub -d x sqlite:$bus/a.db a; rm -r $bus/a.db-run");
  await machine.run("root", `${RACE} TARGET=state/planted ollie sub -m -c 1 --cursor state/seen sqlite:$bus/a.db`);
  assert.equal(await machine.succeed("root", "ls -A state"), "seen\n");
});

Deno.test("a subcommand exits when Landlock accepts only its first, wide rules", async () => {
  using machine = new Machine(0o2770);
  const { stderr } = await machine.run(
    "member",
    `TMPDIR=. cc -o nest -xc - <<< '${NEST_SOURCE}'; ./nest ollie pub -d x $bus a`,
  );
  assert.match(stderr, /cannot confine/);
});

Deno.test("a subcommand is confined when others can write only headers/", async () => {
  using machine = await createMachine();
  await machine.succeed("member", "ollie pub -d x ./own a; mkdir -m 777 own/headers");
  const { stderr } = await machine.run("member", `${RACE} TARGET=planted ollie pub -d x ./own a`);
  assert.match(stderr, /permission denied/i);
});

for (const user of ["root", "member"] as const) {
  Deno.test(`${user} backs up a shared database into a private directory, and restores it`, async () => {
    using machine = new Machine(0o2770);
    await machine.succeed("owner", "ollie pub -d red sqlite:$bus/a.db color");
    const backup = "ollie backup sqlite:$bus/a.db copy.db";
    const script = `${backup}; ollie doctor sqlite:copy.db > /dev/null; ${backup}
      rm -r $bus/a.db*; cp copy.db $bus/a.db; ollie events sqlite:$bus/a.db`;
    assert.equal(await machine.succeed(user, script), "red\n");
  });
}

Deno.test("a writer of a SQLite bus cannot redirect its lock files into the directory of a backup", async () => {
  using machine = await createMachine();
  await machine.succeed("root", "mkdir copies; ollie pub -d x sqlite:$bus/a.db a; rm -r $bus/a.db-run");
  await machine.succeed("root", `${RACE} TARGET=copies/planted ollie backup sqlite:$bus/a.db copies/a.db`);
  assert.equal(await machine.succeed("root", "ls -A copies"), "a.db\n");
});

Deno.test("root backs up a bus only into a directory whose other writers can use that bus", async () => {
  using machine = new Machine(0o2770);
  await machine.succeed("owner", "ollie pub -d x sqlite:a.db a");
  await machine.succeed("root", "ollie backup sqlite:../owner/a.db ../owner/copy.db");
  for (const directory of ["../reader", "../shared"]) {
    const { stderr } = await machine.run("root", `ollie backup sqlite:../owner/a.db ${directory}/copy.db`);
    assert.match(stderr, /users without access to the bus can change/);
  }
});

Deno.test("a server on a private bus starts where Landlock refuses it", async () => {
  using machine = new Machine(0o2770);
  await machine.succeed("member", `TMPDIR=. cc -o nest -xc - <<< '${NEST_SOURCE.replace("i < 15", "i < 16")}'`);
  const script = "ollie pub -d red ./own a; ./nest ollie work -g g --drain ./own -- cat";
  assert.equal(await machine.succeed("member", script), "red");
});

Deno.test("a confined server exits when its directory is removed, replaced, moved or mounted over", async () => {
  using machine = new Machine(0o2770);
  await using mounts = new AsyncDisposableStack();
  mounts.defer(async () => void await machine.run("root", "umount $bus"));
  const changes = [
    "rm -r $bus/a",
    "mv $bus/a $bus/b; ollie pub -d x $bus/a a",
    "mv $bus/a $bus/c",
    "mount -t tmpfs -o mode=755 disk $bus",
  ];
  for (const change of changes) {
    await using server = machine.start("root", "serve9p --listen 0 $bus/a");
    await server.listening();
    await machine.succeed("root", change);
    assert.match((await server.stderr.rest()).join("\n"), /it was removed, .*; start this command again/);
    assert.equal((await server.status).code, 1);
  }
});

Deno.test("root backs up no bus through the link of another user", async () => {
  using machine = new Machine(0o2770);
  await machine.succeed("root", "ollie pub -d secret sqlite:a.db a");
  await machine.succeed("owner", "ln -s ../root/a.db a.db");
  const { code, stderr } = await machine.run("root", "ollie backup sqlite:../owner/a.db ../owner/copy.db");
  assert.equal(code, 1);
  assert.match(stderr, /^ollie backup: cannot use \S*a\.db: .*\n$/);
});

Deno.test("a confined server finds a host through a link in /etc", async () => {
  using machine = new Machine(0o2770);
  await using hub = machine.start("root", "hub --listen 0 $bus");
  const { port } = new URL(await hub.listening());
  const script = `
    echo 127.0.0.1 localhost > hosts; mkdir upper
    mount -t tmpfs none upper; mkdir upper/{etc,work}; ln -s $PWD/hosts upper/etc/hosts
    echo hosts: files > upper/etc/nsswitch.conf
    mount -t overlay -o lowerdir=/etc,upperdir=upper/etc,workdir=upper/work none /etc
    ollie pub -d red ws://localhost:${port} color
    ollie work -g g --drain ws://localhost:${port} -- cat`;
  assert.equal(await machine.succeed("root", `unshare --mount bash -ec '${script}'`), "red");
});
