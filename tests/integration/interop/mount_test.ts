/**
 * The Linux kernel as the client: a guest mounts servers in each dialect, and uses the files from a shell.
 *
 * `linux_guest` boots the kernel in an emulated machine.
 */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { serveNinep } from "../../../lib/servers/ninep/mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { KERNELS, parseSections, runInGuest } from "./guest.ts";

/** More entries than fit in a message of 4096 bytes. */
const OLD_EVENTS = 100;

/** The options of a mount for each dialect. */
const DIALECTS = { "9P2000": ",version=9p2000", "9P2000.u": ",version=9p2000.u", "9P2000.L": "" };

/** For each kernel: the dialects in which to use all files, the caches to try, and the error of an invalid write. */
const GUESTS = [
  // With `loose` and `fscache`, this kernel does not ask the server whether a file has changed.
  { version: "6.1", dialects: Object.keys(DIALECTS), caches: ["none", "mmap"], invalidWrite: "Invalid argument\n" },
  // This kernel drops the errno of a write, also that of diod's server: the call returns 0, and the next fails with
  // EIO.
  {
    version: "6.12",
    dialects: ["9P2000.L"],
    caches: ["readahead", "mmap", "loose", "fscache"],
    invalidWrite: "Input/output error\n",
  },
] as const;

/** Functions of the shell. */
const FUNCTIONS = `
  subscribed() { until grep -qx 'subscriptions 1' /mnt/stats; do usleep 20000; done; }
  unsubscribed() { until grep -qx 'subscriptions 0' /mnt/stats; do usleep 20000; done; }
  # Prints its input, and is interrupted once a line with this text has come.
  cat_until() {
    : > /tmp/out
    (until grep -q "$1" /tmp/out; do usleep 20000; done; kill -INT $(cat /tmp/pid)) &
    sh -c 'echo $$ > /tmp/pid; exec cat' > /tmp/out; status=$?
    cat /tmp/out; echo "status $status"
  }
  reasons() { sed 's/.*: //'; }
`;

/** Returns a script that uses all files. Its output has names: the lines after `== NAME` belong to NAME. */
const script = (options: string) => `
  mount -t 9p -o ${options},uname=root 10.0.2.2 /mnt || exit
  echo "== ls"; ls -l /mnt | awk '{ print $1, $NF }'
  echo "== df"; stat -f -c '%t %l' /mnt; df /mnt | awk 'NR > 1 { print $2, $NF }'

  echo "== cat"
  (subscribed; echo 'color red' > /mnt/pub) &
  cat_until red < /mnt/event; wait
  echo "== alive"; ls /mnt

  echo "== filter"
  exec 3<>/mnt/event
  echo number >&3; echo "status $?"
  (subscribed; echo 'color green' > /mnt/pub; echo 'number one' > /mnt/pub; echo 'number two' >> /mnt/pub) &
  cat_until two <&3; wait

  echo "== bad"
  echo 'a.>.b' 2>&1 >&3 | reasons; cat /mnt/error
  exec 3>&-

  echo "== one event a read"
  (subscribed; printf 'n 1\\nn 2\\nn 3\\n' > /mnt/pub) &
  timeout 20 dd if=/mnt/event bs=4096 count=2 2>/dev/null; wait

  echo "== a long event"
  (subscribed; head -c 100000 /dev/zero | tr '\\0' x | sed 's/^/long /' > /mnt/pub) &
  timeout 20 dd if=/mnt/event bs=10000 count=11 2>/dev/null | wc -c; wait

  echo "== buffers longer than a message"
  for size in 65536 131072 262144; do
    (subscribed; echo 'long a payload that is longer than what a message has besides' > /mnt/pub) &
    timeout 20 dd if=/mnt/event bs=$size count=1 2>/dev/null; wait
  done

  echo "== without a newline"
  (subscribed; printf 'color blue' > /mnt/pub) &
  timeout 20 head -n 1 /mnt/event; wait

  echo "== json"
  (subscribed; echo 'n 5' > /mnt/pub) &
  timeout 20 head -n 1 /mnt/event.json | sed 's/.*"topic"/"topic"/'; wait

  echo "== stats"; sed -n '/^subscriptions\\|^events_published/p' /mnt/stats
  echo "== refusals"
  (echo x > /mnt/stats; cat /mnt/pub; cat /mnt/nothing; mkdir /mnt/d; rm /mnt/event; mv /mnt/pub /mnt/bup) 2>&1 | reasons
  echo "== refused writes"
  (
    echo x > /mnt/event; echo x > /mnt/new; echo x >> /mnt/id; echo 'a..b x' > /mnt/pub
    echo '{"topic":"a","payload":1,"due":"never"}' > /mnt/pub.json; chmod 600 /mnt/pub
  ) 2>&1 | reasons
  echo "== no effect"
  touch /mnt/pub && truncate -s 0 /mnt/pub && dd of=/mnt/pub count=0 conv=fsync 2>/dev/null
  echo "status $?"

  echo "== topics"
  printf 'color red\ncolor green\nroom.a state\n' > /mnt/pub
  cat /mnt/topics/color; echo; cat /mnt/topics/room.a; echo; cat /mnt/topics/none 2>&1 | reasons
  echo "== ls -l topics"; ls -l /mnt/topics | awk '$NF == "color" || $NF == "room.a" { print $1, $5, $NF }'
  ls -l --full-time /mnt/topics/color | awk '{ print $6 }'

  echo "== log"; day=$(date -u +%F)
  find /mnt/log -name '*_room.a' -type f | sed 's/[0-9-]*T.*_/TIME_/; s/'$day'/TODAY/'
  grep -rl gree /mnt/log/$day | sed 's/.*_//'
  grep -rh old /mnt/log/2026-01-02
  ls /mnt/log/2026-01-02 | head -n 1
  ls /mnt/log/2001-01-01 | wc -l
  mkdir -p /tmp/short; mount -t 9p -o ${options},msize=4096 10.0.2.2 /tmp/short
  find /tmp/short/log/2026-01-02 | wc -l; umount /tmp/short

  echo "== until"
  exec 3<>/mnt/event
  echo 'number replay=all until=now' >&3; cat <&3; echo "status $?"
  echo 'replay=latest until=now' >&3; cat <&3 | grep -c '^old'
  exec 3>&-

  echo "== work"
  exec 3<>/mnt/work/resize
  echo 'image.* from=now backoff=1ms' >&3; echo "status $?"
  printf 'image.a one\nimage.b two words\nimage.b three\n' > /mnt/pub
  for answer in done 'retry 0 no disk' done; do read -r topic payload <&3; echo "$topic: $payload"; echo "$answer" >&3; done
  echo "== a job in pieces"
  dd bs=5 count=1 <&3 2>/dev/null; cat <&3; cat <&3; echo 'fail no color' >&3
  ls /mnt/work; exec 3>&-

  echo "== a refused line without a newline"
  bash -c "printf 'a..b x' > /mnt/pub; printf '{}' > /mnt/pub.json" 2>&1 | reasons

  echo "== bash seeks back"
  exec 3<>/mnt/event 4<>/mnt/work/paint
  echo 'paint replay=2 until=now' >&3; echo 'paint from=now' >&4
  printf 'paint red\\npaint light green\\n' > /mnt/pub
  bash -c 'while read -r -d " " topic; do read -r payload; echo "$topic: $payload"; done' <&3
  bash -c 'read -r -d " " topic; echo extend >&0; read -r payload; echo "$topic: $payload"' <&4

  echo "== read -t"
  echo 'paint replay=1' >&3
  bash -c 'exec 4< <(exec dd bs=64k <&3); read -r line <&4; echo "$line"; read -t 0.1 <&4 || echo timeout; kill $!; wait $!'
  exec 3>&- 4>&-

  echo "== a trap beside a pipe"
  unsubscribed
  bash -c 'exec 3</mnt/event; exec 4< <(dd bs=64k <&3); trap "kill $!; echo trapped" EXIT; : >/tmp/trap; read -r <&4' &
  until rm /tmp/trap 2>/dev/null; do usleep 20000; done
  subscribed; kill $!; wait $! 2>/dev/null; echo "status $?"; unsubscribed
  echo "== umount"; umount /mnt; echo "status $?"
`;

/** Returns a script that changes files under a cache. A file that is open keeps its name and its pages in the cache. */
const cacheScript = (options: string, cache: string) => `
  echo "== cache=${cache}"
  mount -t 9p -o ${options},cache=${cache} 10.0.2.2 /mnt || exit
  echo 'door open' > /mnt/pub
  exec 4</mnt/topics/door
  echo $(cat /mnt/topics/door)
  for state in shut unlocked; do echo "door $state" > /mnt/pub; echo $(cat /mnt/topics/door); done
  echo "opened before: $(cat <&4)"
  echo "size $(stat -c %s /mnt/topics/door)"
  exec 3<>/mnt/event
  echo 'door replay=1 until=now' >&3; cat <&3
  (echo 'a.>.b' >&3; echo 'a..b x' > /mnt/pub; echo x > /mnt/stats) 2>&1 | reasons
  grep -c 'a\\.\\.b' /mnt/error
  exec 3>&- 4<&-; umount /mnt
`;

for (const { version, dialects, caches, invalidWrite } of GUESTS) {
  Deno.test(`Linux ${version} mounts a server`, async (test) => {
    using directory = temporaryDirectory();
    await using stack = new AsyncDisposableStack();
    const usesAllFiles = (dialect: string) => dialects.some((name) => name === dialect);
    const scripts: string[] = [];
    for (const [dialect, versionOption] of Object.entries(DIALECTS)) {
      writeOldEvents(`${directory.path}/${dialect}/events`);
      const bus = stack.use(new DirectoryBus(`${directory.path}/${dialect}`));
      const { addresses: [address] } = stack.use(await serveNinep(bus, { listen: "tcp:127.0.0.1:0" }));
      const options = `trans=tcp,port=${address.replace("tcp:127.0.0.1:", "")}${versionOption}`;
      const parts = [
        usesAllFiles(dialect) ? script(options) : "",
        ...caches.map((cache) => cacheScript(options, cache)),
      ];
      scripts.push(`(${parts.join("")})`);
    }
    const printed = await runInGuest(
      `${FUNCTIONS}${scripts.join("\necho '## next'\n")}\necho '== end'`,
      KERNELS[version],
    );
    const outputs = printed.split("## next\n").map(parseSections);
    for (const [i, dialect] of Object.keys(DIALECTS).entries()) {
      if (usesAllFiles(dialect)) {
        await test.step(`a shell uses the files in ${dialect}`, () => checkFiles(outputs[i], invalidWrite));
      }
      for (const cache of caches) {
        await test.step(`a changed file is read anew in ${dialect} with cache=${cache}`, () => {
          // With these two, the kernel answers stat(2) without asking the server.
          const size = cache === "loose" || cache === "fscache" ? "open".length : "unlocked".length;
          assert.equal(
            outputs[i][`cache=${cache}`],
            `open\nshut\nunlocked\nopened before: open\nsize ${size}\ndoor unlocked\n` +
              `${invalidWrite.repeat(2)}Permission denied\n1\n`,
          );
        });
      }
    }
  });
}

/** Checks the output of {@linkcode script}. */
function checkFiles(sections: Record<string, string>, invalidWrite: string): void {
  assert.equal(
    sections["ls"],
    "total 0\n-r--r--r-- capabilities\n" +
      "-r--r--r-- error\n-rw-rw-rw- event\n-rw-rw-rw- event.json\n-r--r--r-- id\ndr-xr-xr-x log\n" +
      "--w--w--w- pub\n-rw-rw-rw- pub.json\n-r--r--r-- stats\ndr-xr-xr-x topics\ndr-xr-xr-x work\n",
  );
  assert.equal(sections["df"], "1021997 255\n0 /mnt\n");
  // 130 shows that the interruption ended the program.
  assert.equal(sections["cat"], "color red\nstatus 130\n");
  assert.match(sections["alive"], /event\.json/);
  assert.equal(sections["filter"], "status 0\nnumber one\nnumber two\nstatus 130\n");
  assert.match(sections["bad"], new RegExp(`^${invalidWrite}the filter "a.>.b" has .*\n$`));
  assert.equal(sections["one event a read"], "n 1\nn 2\n");
  assert.equal(sections["a long event"], `${"long ".length + 100_000 + 1}\n`);
  assert.equal(
    sections["buffers longer than a message"],
    "long a payload that is longer than what a message has besides\n".repeat(3),
  );
  assert.equal(sections["without a newline"], "color blue\n");
  assert.equal(sections["json"], '"topic":"n","payload":5}\n');
  assert.match(sections["stats"], /^subscriptions 0\nevents_published \d+\n$/);
  assert.equal(
    sections["refusals"],
    "Permission denied\nPermission denied\nNo such file or directory\nPermission denied\nOperation not permitted\n" +
      "Operation not permitted\n",
  );
  assert.equal(
    sections["refused writes"],
    `${"Permission denied\n".repeat(3)}${invalidWrite.repeat(2)}Operation not permitted\n`,
  );
  assert.equal(sections["no effect"], "status 0\n");
  assert.equal(sections["topics"], "green\nstate\nNo such file or directory\n");
  assert.equal(
    sections["ls -l topics"],
    `-r--r--r-- 5 color\n-r--r--r-- 5 room.a\n${new Date().toISOString().slice(0, 10)}\n`,
  );
  assert.match(
    sections["log"],
    new RegExp(
      "^(/mnt/log/TODAY/TIME_room.a\n)+(color\n)+a needle of old\n" +
        `2026-01-02T03:04:05,000000000\\+00:00_old\\.0\n0\n${OLD_EVENTS + 1}\n$`,
    ),
  );
  assert.match(sections["until"], /^(number one\nnumber two\n)+status 0\n10\n$/);
  assert.equal(
    sections["work"],
    "status 0\nimage.a: one\nimage.b: two words\nimage.b: three\n",
  );
  assert.equal(
    sections["a job in pieces"],
    "image.b two words\nresize\n",
  );
  assert.equal(sections["a refused line without a newline"], invalidWrite.repeat(2));
  assert.equal(sections["bash seeks back"], "paint: red\npaint: light green\npaint: red\n");
  assert.equal(sections["read -t"], "paint light green\ntimeout\n");
  assert.equal(sections["a trap beside a pipe"], "trapped\nstatus 143\n");
  assert.equal(sections["umount"], "status 0\n");
}

/** Adds events that are dated on an earlier day, as a script may. */
function writeOldEvents(path: string): void {
  Deno.mkdirSync(path, { recursive: true });
  for (let i = 0; i < OLD_EVENTS; i++) {
    const time = `2026-01-02T03:04:05,${String(i).padStart(9, "0")}+00:00`;
    Deno.writeTextFileSync(`${path}/${time}_old.${i % 10}`, i === 50 ? "a needle of old" : "hay");
  }
}
