/** The units in docs/systemd: systemd accepts them, their exposure is low, and their command lines work. */
import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { HubProcess } from "../../servers/hub/hub_process.ts";
import { OLLIE, ollie, Running } from "../../support/ollie.ts";
import { parseExamples } from "../../support/page.ts";
import { freePort } from "../../support/ports.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const UNITS = fileURLToPath(new URL("../../../docs/systemd/", import.meta.url));

/** Runs `systemd-analyze` and returns its output without colours, which some releases always print. */
function analyze(...args: readonly string[]): { code: number; said: string } {
  const { code, stdout, stderr } = new Deno.Command("systemd-analyze", {
    args: [...args],
    env: { SYSTEMD_COLORS: "0", SYSTEMD_PAGER: "" },
  }).outputSync();
  return { code, said: new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr) };
}

/** Returns the unit's settings. If one is repeated, the last value counts. */
function readSettings(unit: string): Record<string, string> {
  const lines = Deno.readTextFileSync(UNITS + unit).split("\n").filter((line) => /^\w+=/.test(line));
  return Object.fromEntries(lines.map((line) => [line.slice(0, line.indexOf("=")), line.slice(line.indexOf("=") + 1)]));
}

/** As root, the test drops the privileges that the unit drops. It keeps the user, who can read the source. */
const UNPRIVILEGED = Deno.uid() === 0 ? ["setpriv", "--no-new-privs", "--inh-caps=-all", "--bounding-set=-all"] : [];

/** Runs the unit's command line for the bus `shop`, with the unit's directories in another root. */
function startUnit(unit: string, root: string, options: readonly string[]): Running {
  const settings = readSettings(unit);
  const directories = (kind: string, below: string) => {
    for (const path of settings[`${kind}Directory`]?.replaceAll("%i", "shop").split(" ") ?? []) {
      Deno.mkdirSync(`${root}${below}/${path}`, { recursive: true });
      Deno.chmodSync(`${root}${below}/${path}`, parseInt(settings[`${kind}DirectoryMode`], 8));
    }
  };
  directories("State", "/var/lib");
  directories("Runtime", "/run");
  const [program, ...words] = settings["ExecStart"].replaceAll("%i", "shop").split(" ");
  assert.equal(program, "/usr/local/bin/ollie");
  const variables: Record<string, readonly string[]> = {
    $OPTIONS: options,
    $RETENTION: [],
    "${OLLIE_BUS}": [`${root}/var/lib/ollie/shop`],
  };
  const args = words.flatMap((word) => variables[word] ?? word.replace(/(?=\/run\/ollie)/, root));
  return new Running([
    ...["sh", "-c", `umask ${settings["UMask"]} && exec "$@"`, "-"],
    ...[...UNPRIVILEGED, ...OLLIE, ...args],
  ]);
}

function readMode(path: string): string {
  return ((Deno.lstatSync(path).mode ?? 0) & 0o7777).toString(8);
}

/** The units, and the maximum exposure of each, from 0 to 100. */
const EXPOSURES = { "ollie-hub@.service": 15, "ollie-serve9p@.service": 10, "ollie-hub-front@.service": 15 };

for (const [unit, exposure] of Object.entries(EXPOSURES)) {
  Deno.test(`systemd accepts ${unit} and rates its exposure at most ${exposure} of 100`, () => {
    using directory = temporaryDirectory();
    const toPath = (unit: string) => `${directory.path}/${unit.replace("@", "@shop")}`;
    // A unit may need the others.
    for (const name of [...Object.keys(EXPOSURES), "ollie-hub-front@.socket"]) {
      // This machine may have no executable.
      const text = Deno.readTextFileSync(UNITS + name).replace("/usr/local/bin/ollie", "/bin/true");
      Deno.writeTextFileSync(toPath(name), text);
    }
    const path = toPath(unit);
    // The units also depend on units of the machine itself, whose errors do not count.
    const socket = toPath("ollie-hub-front@.socket");
    const { code, said } = analyze("verify", "--man=no", "--recursive-errors=no", path, socket);
    assert.deepEqual([code, said.split("\n").filter((line) => line.includes("ollie"))], [0, []]);
    const exposed = analyze("security", "--offline=true", `--threshold=${exposure}`, path);
    assert.equal(exposed.code, 0, exposed.said);
  });
}

/** The settings that turn on NoNewPrivileges for a user other than root, according to systemd.exec(5). */
const BLOCKS_SETUID =
  /^(NoNewPrivileges|DynamicUser|LockPersonality|MemoryDenyWriteExecute|PrivateDevices|Protect(Clock|Hostname|Kernel)|Restrict(AddressFamilies|Namespaces|Realtime|SUIDSGID)|SystemCall)/;

Deno.test("ollie-work@.service has no setting that blocks setuid programs", () => {
  assert.deepEqual(Object.keys(readSettings("ollie-work@.service")).filter((name) => BLOCKS_SETUID.test(name)), []);
});

Deno.test("the retention of deploy.md is in a variable that no example for systemctl edit replaces", () => {
  const [setup, ...others] = parseExamples("docs/operations/deploy.md");
  const [, variable] = /^Environment="(\w+)=--retention /m.exec(setup.code) ?? assert.fail(setup.code);
  for (const unit of ["ollie-hub@.service", "ollie-serve9p@.service"]) {
    assert(readSettings(unit)["ExecStart"].split(" ").includes(`$${variable}`), `${unit} ignores ${variable}`);
  }
  assert.deepEqual(others.filter(({ code }) => code.includes(`${variable}=`)), []);
});

Deno.test("the units serve the bus to its group, as files that the group may read", async () => {
  using directory = temporaryDirectory();
  const root = directory.path;
  await using hub = startUnit("ollie-hub@.service", root, ["--listen", "0"]);
  const url = await hub.listening();
  await using server = startUnit("ollie-serve9p@.service", root, []);
  const socket = `${root}/run/ollie/shop/9p`;
  assert.equal(await server.listening(), `unix:${socket}`);
  assert.equal(readMode(socket), "660");
  assert.deepEqual(["events", "tmp"].map((part) => readMode(`${root}/var/lib/ollie/shop/${part}`)), ["2770", "2770"]);

  await using sub = await Running.sub("-m", "-f", "text", `unix:${socket}`);
  const published = await fetch(`${url}/pub/color`, { method: "POST", body: "red" });
  const { id } = await published.json();
  assert.equal(await sub.stdout.next(), "color red");
  const bus = `${root}/var/lib/ollie/shop`;
  assert.equal(readMode(`${bus}/events/${id}`), "640");
  assert.equal((await ollie(["pub", "-d", "blue", bus, "color"])).code, 0);
  assert.equal(await sub.stdout.next(), "color blue");

  for (const running of [hub, server]) {
    running.signal("SIGTERM");
    assert.equal((await running.status).code, 0);
  }
  assert.deepEqual([...Deno.readDirSync(`${root}/run/ollie/shop`)], [], "nothing is left in the unit's directory");
});

Deno.test("ollie-hub-front@.service takes its socket from systemd, and passes WebSockets on to the hub", async () => {
  await using hub = await HubProcess.start();
  const { ExecStart } = readSettings("ollie-hub-front@.service");
  const command = ExecStart.replace(":8080", `:${hub.port}`).split(" ");
  const port = await freePort();
  await using front = new Running(["systemd-socket-activate", "--listen", `127.0.0.1:${port}`, ...command]);
  assert.match(await front.stderr.next() ?? "", /^Listening on 127\.0\.0\.1:/);
  const bus = `ws://127.0.0.1:${port}`;
  await using sub = await Running.sub("-m", "-f", "text", bus);
  assert.equal((await ollie(["pub", "-d", "red", bus, "color"])).code, 0);
  assert.equal(await sub.stdout.next(), "color red");
});
