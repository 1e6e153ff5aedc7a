/** docs/operations/deploy.md, as it is written, on a machine with systemd and the `.deb`. */
import assert from "node:assert/strict";
import { until } from "../../support/deadline.ts";
import { installOllie } from "../../support/ollie.ts";
import { parseExamples } from "../../support/page.ts";
import { bootCopy } from "../packages/machine_copy.ts";
import { Podman } from "../packages/podman.ts";
import { readExamples } from "./examples.ts";

const EXAMPLES = parseExamples("docs/operations/deploy.md");
const BUS = "/var/lib/ollie/home";

Deno.test("the page on deploying sets up a hub, a worker, retention and a backup", async (test) => {
  await using podman = new Podman();
  const run = await bootCopy(podman, "deb");
  const awaitOutput = async (script: string, expected: string) => {
    let output = "";
    const isReached = async () => (output = await run(`{ ${script}\n} || true`)) === expected;
    await until(script, isReached).catch(async () => {
      assert.fail(`${script} prints ${JSON.stringify(output)}\n${await run("journalctl -o cat -u 'ollie-*'")}`);
    });
  };
  await run("dpkg --no-triggers --install /mnt/ollie.deb");
  // Where Deno cannot download its base, the executable has an older one. So run the program of the other tests.
  installOllie(`${podman.path}/program`, "/opt/ollie");
  await run("cp -r /mnt/program /opt/ollie; chmod -R a+rX /opt/ollie; cp /opt/ollie/ollie /usr/bin/ollie");

  const isSetUp = await test.step("its commands print what it says", async () => {
    for (const { code, mark, prints = "" } of EXAMPLES) {
      if (mark === "soon") await awaitOutput(code, prints.trim());
      else if (mark === "separate") assert.equal(await run(code), prints.trim(), code);
    }
  });

  if (!isSetUp) return;

  await test.step("the restored bus has its schedule, and has not repeated a job", async () => {
    const [restore] = readExamples("docs/operations/backup-and-upgrade.md", "\n## Restore\n", "sh");
    const adapted = restore.replace("shop-backup", "/var/backups/ollie/home").replace(/(\.\/)?\bshop\b/g, BUS);
    await run(
      `systemctl stop ollie-work@home ollie-hub@home\n${adapted}systemctl start ollie-hub@home ollie-work@home`,
    );
    assert.equal(await run("ollie events -e 'alert.>' ws://127.0.0.1:8080"), "the door is open");
    assert.equal(await run(`ollie later --json ${BUS} | jq -r .cron`), "0 3 * * *");
    await run(`ollie pub -d second ${BUS} alert.window`);
    await awaitOutput(`ollie jobs list -g alert --json ${BUS} | jq -r .state`, "done\ndone");
    await awaitOutput("journalctl -u ollie-work@home -o cat | grep ^alert. | cut -d: -f1", "alert.door\nalert.window");
  });

  await test.step("readings of sensors do not push the alerts out", async () => {
    await run(`seq 1500 | ollie pub --lines --no-sync ${BUS} sensor.kitchen`);
    await until("the retention", async () => Number(await run(`ls ${BUS}/events | grep -c _sensor`)) <= 1050);
    assert.equal(await run(`ls ${BUS}/events | grep -c _alert`), "2");
  });

  await test.step("a handler can run a setuid program, as mail does", async () => {
    await run(`install -m 4755 /usr/bin/id /usr/local/bin/setuid-id
cat > /etc/ollie/home.handlers/setuid <<'END'
#!/bin/sh
# ollie: -g setuid -e setuid
echo "$(id -un) as $(setuid-id -un)"
END
chmod 755 /etc/ollie/home.handlers/setuid; ollie pub -d '' ${BUS} setuid`);
    await awaitOutput(`ollie jobs logs -g setuid ${BUS}`, "ollie as root");
  });

  await test.step("the retention still applies after systemctl edit sets OPTIONS", async () => {
    const otherPort = EXAMPLES.find(({ code }) => code.includes(":8081"));
    await run(`cat > /tmp/edited <<'END'\n${otherPort?.code}END`);
    // systemctl edit needs a terminal.
    await run("SYSTEMD_EDITOR='cp /tmp/edited' script -qec 'systemctl edit ollie-hub@home' /dev/null");
    await run("systemctl restart ollie-hub@home");
    await run("seq 500 | ollie pub --lines ws://127.0.0.1:8081 sensor.kitchen");
    await until("the retention", async () => Number(await run(`ls ${BUS}/events | grep -c _sensor`)) <= 1050);
  });

  await test.step("repeating the hub's setup keeps the options of systemctl edit", async () => {
    const [setup] = EXAMPLES;
    await run(`${setup.code}systemctl restart ollie-hub@home`);
    await run("curl --fail http://127.0.0.1:8081/healthz");
  });

  await test.step("systemctl stop lets a command finish", async () => {
    // The command ends only once systemd is stopping its unit.
    const wait = `until journalctl -u ollie-work@home | grep -q finishing; do sleep 0.1; done; touch ${BUS}/go`;
    await run(`cat > /etc/ollie/home.handlers/slow <<'END'
#!/bin/sh
# ollie: -g slow -e slow --retries 0
echo begun; until [ -e ${BUS}/go ]; do sleep 0.1; done; echo finished
END
chmod 755 /etc/ollie/home.handlers/slow; ollie pub -d '' ${BUS} slow`);
    await awaitOutput(`ollie jobs logs -g slow ${BUS}`, "begun");
    await run(`(${wait}) & systemctl stop ollie-work@home; wait`);
    assert.equal(await run(`ollie jobs logs -g slow ${BUS}`), "begun\nfinished");
    assert.equal(await run("systemctl show --value --property Result ollie-work@home"), "success");
  });

  await test.step("after the switch to SQLite, all units use that bus, and the directory refuses events", async () => {
    await run(EXAMPLES.find(({ code }) => code.includes("ollie move"))?.code ?? assert.fail());
    const database = `sqlite:${BUS}/bus.db`;
    assert.match(await run(`! ollie pub -d lost ${BUS} alert.door 2>&1`), new RegExp(`has moved to ${database}`));
    await run("ollie pub -d third ws://127.0.0.1:8081 alert.roof; ollie pub -d '' ws://127.0.0.1:8081 backup");
    await awaitOutput(`ollie jobs list -g alert --json ${database} | jq -r .state | uniq`, "done");
    await awaitOutput("ollie events -e alert.roof sqlite:/var/backups/ollie/home.db", "third");
  });
});
