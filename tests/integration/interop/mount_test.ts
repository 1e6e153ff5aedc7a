/**
 * The Linux kernel as the client: a guest mounts the server and uses the files from a shell.
 *
 * `linux_guest` boots the kernel in an emulated machine, which takes half a minute.
 */
import assert from "node:assert/strict";
import { startServer } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { runInGuest, sectionsOf } from "./guest.ts";

/** More entries than fit in a message of 4096 bytes. */
const OLD_EVENTS = 100;

/**
 * Returns the script of the shell. Its output has names: the lines after `== NAME` belong to NAME. A program that waits
 * for events is interrupted after a while.
 */
const script = (port: string, version: string) => `
  mount -t 9p -o trans=tcp,port=${port},version=${version},uname=root 10.0.2.2 /mnt || exit
  echo "== ls"; ls -l /mnt | awk '{ print $1, $NF }'

  echo "== cat"
  (sleep 1; echo 'color red' > /mnt/pub) &
  timeout -s INT 3 cat /mnt/event; echo "status $?"; wait
  echo "== alive"; ls /mnt

  echo "== filter"
  exec 3<>/mnt/event
  echo number >&3; echo "status $?"
  (sleep 1; echo 'color green' > /mnt/pub; echo 'number one' > /mnt/pub; echo 'number two' >> /mnt/pub) &
  timeout -s INT 3 cat <&3; echo "status $?"; wait

  echo "== bad"
  echo 'a.>.b' >&3; echo "status $?"
  exec 3>&-

  echo "== one event a read"
  (sleep 1; printf 'n 1\\nn 2\\nn 3\\n' > /mnt/pub) &
  timeout 5 dd if=/mnt/event bs=4096 count=2 2>/dev/null; wait

  echo "== a long event"
  (sleep 1; head -c 100000 /dev/zero | tr '\\0' x | sed 's/^/long /' > /mnt/pub) &
  timeout 5 dd if=/mnt/event bs=10000 count=11 2>/dev/null | wc -c; wait

  echo "== buffers longer than a message"
  for size in 65536 131072 262144; do
    (sleep 1; echo 'long a payload that is longer than what a message has besides' > /mnt/pub) &
    timeout 5 dd if=/mnt/event bs=$size count=1 2>/dev/null; wait
  done

  echo "== without a newline"
  (sleep 1; printf 'color blue' > /mnt/pub) &
  timeout 5 head -n 1 /mnt/event; wait

  echo "== json"
  (sleep 1; echo 'n 5' > /mnt/pub) &
  timeout 5 head -n 1 /mnt/event.json | sed 's/.*"topic"/"topic"/'; wait

  echo "== stats"; sed -n '/^subscriptions\\|^events_published/p' /mnt/stats
  echo "== refusals"
  (echo x > /mnt/stats; cat /mnt/pub; cat /mnt/nothing; mkdir /mnt/d; rm /mnt/event; mv /mnt/pub /mnt/bup) 2>&1 |
    sed 's/.*: //'

  echo "== topics"
  printf 'color red\ncolor green\nroom.a state\n' > /mnt/pub
  cat /mnt/topics/color; echo; cat /mnt/topics/room.a; echo; cat /mnt/topics/none 2>&1 | sed 's/.*: //'
  echo "== ls -l topics"; ls -l /mnt/topics | awk '$NF == "color" || $NF == "room.a" { print $1, $5, $NF }'
  ls -l --full-time /mnt/topics/color | awk '{ print $6 }'

  echo "== log"; day=$(date -u +%F)
  find /mnt/log -name '*_room.a' -type f | sed 's/[0-9-]*T.*_/TIME_/; s/'$day'/TODAY/'
  grep -rl gree /mnt/log/$day | sed 's/.*_//'
  grep -rh old /mnt/log/2026-01-02
  ls /mnt/log/2026-01-02 | head -n 1
  ls /mnt/log/2001-01-01 | wc -l
  mkdir -p /tmp/short; mount -t 9p -o trans=tcp,port=${port},version=${version},msize=4096 10.0.2.2 /tmp/short
  find /tmp/short/log/2026-01-02 | wc -l; umount /tmp/short

  echo "== until"
  exec 3<>/mnt/event
  echo 'number replay=all until=now' >&3; cat <&3; echo "status $?"
  echo 'replay=latest until=now' >&3; cat <&3 | grep -c '^old'
  exec 3>&-

  echo "== work"
  exec 3<>/mnt/work/resize
  echo 'image.* from=now backoff=1..1' >&3; echo "status $?"
  printf 'image.a one\nimage.b two words\nimage.b three\n' > /mnt/pub
  for answer in done 'retry 0 no disk' done; do read -r topic payload <&3; echo "$topic: $payload"; echo "$answer" >&3; done
  echo "== a job in pieces"
  dd bs=5 count=1 <&3 2>/dev/null; cat <&3; cat <&3; echo 'fail no color' >&3
  ls /mnt/work; sed 's/.*"jobs"/"jobs"/; s/,"done".*//' /mnt/groups
  echo 'drop resize' > /mnt/groups; exec 3>&-; echo 'delete resize' > /mnt/groups; ls /mnt/work | wc -l
  echo "== umount"; umount /mnt; echo "status $?"
`;

Deno.test("the Linux kernel mounts a server, as 9p2000 and as 9p2000.u", async () => {
  using directory = temporaryDirectory();
  writeOldEvents(`${directory.path}/events`);
  const { running, address } = await startServer("--listen", "tcp:127.0.0.1:0", directory.path);
  await using _ = running;
  const port = address.replace("tcp:127.0.0.1:", "");
  const versions = ["9p2000", "9p2000.u"];
  const scripts = versions.map((version) => `(${script(port, version)})`);
  const printed = await runInGuest(scripts.join("\necho '## next'\n"));
  const [plain, unix] = printed.split("## next\n").map(sectionsOf);
  for (const sections of [plain, unix]) {
    assert.equal(
      sections["ls"],
      "total 0\n-rw-rw-rw- event\n-rw-rw-rw- event.json\n-rw-rw-rw- groups\n-r--r--r-- id\ndr-xr-xr-x log\n--w--w--w- pub\n-rw-rw-rw- pub.json\n" +
        "-r--r--r-- stats\ndr-xr-xr-x topics\ndr-xr-xr-x work\n",
    );
    // 130 shows that the interruption ended the program.
    assert.equal(sections["cat"], "color red\nstatus 130\n");
    assert.match(sections["alive"], /event\.json/);
    assert.equal(sections["filter"], "status 0\nnumber one\nnumber two\nstatus 130\n");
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
      'image.b two words\nresize\n"jobs":{"waiting":0,"running":0,"retrying":0,"dead":1}\n0\n',
    );
    assert.match(sections["umount"], /^status 0\n/);
  }
  assert.match(plain["bad"], /Unknown error 526\nstatus 1\n$/);
  assert.match(unix["bad"], /Invalid argument\nstatus 1\n$/);
});

/** Adds events that are dated on an earlier day, as a script may. */
function writeOldEvents(path: string): void {
  Deno.mkdirSync(path, { recursive: true });
  for (let i = 0; i < OLD_EVENTS; i++) {
    const time = `2026-01-02T03:04:05,${String(i).padStart(9, "0")}+00:00`;
    Deno.writeTextFileSync(`${path}/${time}_old.${i % 10}`, i === 50 ? "a needle of old" : "hay");
  }
}
