/** The table of `deno task permissions`: its flags suffice, and each of their values is needed. */
import assert from "node:assert/strict";
import { dirname } from "node:path";
import { fileURLToPath } from "node:url";
import "../../../lib/servers/iroh/mod.ts";
import { openRawBus } from "../../../lib/backends/mod.ts";
import {
  formatFlags,
  formatPermissionTable,
  PERMISSION_CASES,
  type PermissionCase,
} from "../../../tools/docs/permissions.ts";
import { HubProcess } from "../../servers/hub/hub_process.ts";
import { startIrohHub } from "../../servers/iroh/iroh_hub.ts";
import { ollie, Running, startServer } from "../../support/ollie.ts";
import { freePort } from "../../support/ports.ts";
import { exists, temporaryDirectory } from "../../support/temporary.ts";
import { NatsServer } from "../backends/nats/nats_server.ts";
import { TestRedis } from "../backends/redis/redis_server.ts";

const ROOT = fileURLToPath(new URL("../../../", import.meta.url));

/** Files and servers that a command line needs, and the values of the table's placeholders. */
interface Stage extends AsyncDisposable {
  /** Replaces the placeholders of the table. */
  set(text: string): string;
}

async function stage(use: string): Promise<Stage> {
  const all = new AsyncDisposableStack();
  const { path } = all.use(temporaryDirectory());
  for (const name of ["tmp", "run", "home"]) Deno.mkdirSync(`${path}/${name}`);
  Deno.writeTextFileSync(`${path}/home/tokens`, "s3cret ann all\n");
  const bus = `${path}/tmp/a`;
  await publishRed(bus);
  const there: Record<string, string> = {
    "/tmp/a": bus,
    "/tmp/b": `${path}/tmp/b`,
    "/tmp": `${path}/tmp`,
    "/run/ollie": `${path}/run/ollie`,
    "/run": `${path}/run`,
    "/home/me": `${path}/home`,
    "lib": `${ROOT}lib`,
    "5640": String(await freePort()),
    "8080": String(await freePort()),
    "1883": String(await freePort()),
  };
  if (!isServer(use.split(" ")[0])) {
    const { running } = await startServer("--listen", `unix:${there["/run/ollie"]}`, "--listen", "tcp:0", bus);
    all.use(running);
    const tcp = await running.stderr.next();
    there["HOST:5640"] = /127\.0\.0\.1:\d+/.exec(tcp ?? "")?.[0] ?? "";
    there["HOST:8080"] = `127.0.0.1:${all.use(await HubProcess.start(bus)).port}`;
  }
  if (use.includes("iroh:")) {
    there["iroh://SECRET@ENDPOINT"] = all.use(await startIrohHub([bus])).address;
  }
  if (use.includes("nats:")) {
    const { port } = all.use(await NatsServer.start({ jetStream: true }));
    there["HOST:4222"] = `127.0.0.1:${port}`;
    await ollie(["pub", "-d", "red", "--stream", "EVENTS", `nats://127.0.0.1:${port}/app`]);
  }
  if (use.includes("redis:")) {
    const server = all.use(await TestRedis.start());
    there["HOST:6379"] = `127.0.0.1:${server.port}`;
    await ollie(["pub", "-d", "red", server.url("app"), "color"]);
  }
  const words = new RegExp(Object.keys(there).sort((a, b) => b.length - a.length).join("|"), "g");
  return {
    set: (text) => text.replace(words, (word) => there[word]),
    [Symbol.asyncDispose]: () => all.disposeAsync(),
  };
}

/** Runs ollie from its source with some flags. Returns whether it succeeded, and its error if not. */
async function attempt(
  flags: PermissionCase["flags"],
  args: readonly string[],
  address: string,
): Promise<true | string> {
  const words = ["run", "--quiet", "--no-prompt", ...formatFlags(flags), `${ROOT}cli.ts`, ...args];
  if (isServer(args[0]) || args[0] === "link" || args[0] === "work") {
    // A link creates the identity of its source only the first time.
    if (args[0] === "link") await recreateBus(args[1]);
    await using running = new Running([Deno.execPath(), ...words]);
    const line = await running.stderr.next();
    return / (serving|copying from|working on) /.test(line ?? "") || `${line}\n`;
  }
  if (args[0] === "move") {
    await recreateBus(args[1]);
    const parent = dirname(args[2].replace("sqlite:", ""));
    for (const { name } of Deno.readDirSync(parent)) Deno.removeSync(`${parent}/${name}`, { recursive: true });
  }
  if (args[0] === "backup") await publishRed(args[1]);
  // An attempt that resumes after another one must find an event.
  await publishRed(address);
  const { success, stderr } = await new Deno.Command(Deno.execPath(), {
    args: words,
    env: { NO_COLOR: "1" },
    stdin: "null",
    stdout: "null",
    stderr: "piped",
  }).output();
  return success || new TextDecoder().decode(stderr);
}

async function recreateBus(path: string): Promise<void> {
  if (exists(path)) Deno.removeSync(path, { recursive: true });
  await publishRed(path);
}

async function publishRed(address: string): Promise<void> {
  await using bus = await openRawBus(address);
  await bus.publish("color", "red");
}

function isServer(subcommand: string): boolean {
  return ["hub", "serve9p"].includes(subcommand);
}

/** Returns the same flags with one value removed, for each value. */
function* less(flags: PermissionCase["flags"]): Generator<PermissionCase["flags"]> {
  for (const [name, list] of Object.entries(flags)) {
    const { [name]: _, ...others } = flags;
    const values = list.split(",");
    if (values.length === 1) yield others;
    else for (const value of values) yield { ...flags, [name]: values.filter((other) => other !== value).join(",") };
  }
}

Deno.test("each command in the table of docs/sandbox.md has its generated row", () => {
  // The formatter has aligned the columns of the table in the document.
  const rows = Deno.readTextFileSync(`${ROOT}docs/sandbox.md`).replace(/ +/g, " ").match(/^\| `ollie .*/gm);
  const generated = formatPermissionTable().split("\n");
  assert(rows !== null, "the page has no table of commands");
  for (const row of rows) assert(generated.includes(row), `deno task permissions does not print ${row}`);
});

for (const use of PERMISSION_CASES) {
  Deno.test(`ollie ${use.args} needs the permissions that the table gives it, and no fewer`, async () => {
    const words = use.args.split(" ");
    await using there = await stage(use.args);
    const args = words.map(there.set);
    const flags = Object.fromEntries(
      Object.entries(use.flags)
        .map(([name, value]) => [name, there.set(value)]),
    );
    const address = there.set("unix:/run/ollie");
    assert.equal(await attempt(flags, args, address), true);
    for (const fewer of less(flags)) {
      const said = await attempt(fewer, args, address);
      assert.match(String(said), /^ollie[^\n]* --allow-\w+[^\n]*\n$/, formatFlags(fewer).join(" "));
    }
  });
}
