/** The clients in go/, which use the files through two Go libraries for 9P. */
import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { DirectoryBus, NinepBus } from "../../../lib/backends/mod.ts";
import { NinepClient } from "../../../lib/backends/ninep/client.ts";
import { serveNinep } from "../../../lib/servers/ninep/mod.ts";
import { until, within } from "../../support/deadline.ts";
import { Running, startServer } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** Builds a package of go/ into a directory. Returns the path of the program. */
async function build(name: string, directory: string): Promise<string> {
  const program = `${directory}/program`;
  const source = fileURLToPath(new URL("go", import.meta.url));
  const command = new Deno.Command("go", { args: ["build", "-o", program, name], cwd: source, stderr: "piped" });
  const { success, stderr } = await within(command.output(), "the end of go build", 300_000);
  assert(success, new TextDecoder().decode(stderr));
  return program;
}

Deno.test("a Go program reads events that match its filter, over a unix socket and over TCP, by reads and by lines", async () => {
  using directory = temporaryDirectory();
  const program = await build(".", directory.path);
  const ways = [[`unix:${directory.path}/s`], ["tcp:127.0.0.1:0"], [`unix:${directory.path}/s`, "lines"]] as const;
  for (const [listen, ...words] of ways) {
    const { running, address } = await startServer("--listen", listen);
    await using _ = running;
    await using follow = new Running([program, address, "color session.>", "3", ...words]);
    await using client = await NinepClient.connect(address);
    await until("the subscription", async () => {
      await using stats = await client.open("stats", "read");
      return new TextDecoder().decode(await stats.read()).includes("subscriptions 1\n");
    });
    await using bus = new NinepBus(address);
    for (const topic of ["color", "number", "session.a", "color"]) await bus.publish(topic, `about ${topic}`);
    assert.deepEqual(await follow.stdout.take(3), [
      "color about color",
      "session.a about session.a",
      "color about color",
    ]);
    assert.equal((await follow.status).code, 0);
  }
});

Deno.test("hugelgupf/p9 gets the answer or the errno of each request of 9P2000.L", async () => {
  using directory = temporaryDirectory();
  const program = await build("./linux", directory.path);
  await using bus = new DirectoryBus(`${directory.path}/bus`);
  await using _ = await serveNinep(bus, { listen: `unix:${directory.path}/s` });
  const command = new Deno.Command(program, { args: [`${directory.path}/s`], stderr: "inherit" });
  const { stdout } = await within(command.output(), "the end of the program");
  assert.deepEqual(new TextDecoder().decode(stdout).replace(/^error: .*("a\.>\.b").*/m, "error: $1").split("\n"), [
    "event: color red",
    "event: color green",
    "topic: green",
    "bad filter: invalid argument",
    'error: "a.>.b"',
    "getattr: 100444 3 <nil>",
    "statfs: 255",
    "truncate: <nil>",
    "fsync: <nil>",
    "readdir: event event.json pub pub.json stats id topics log work error capabilities",
    ...["create", "mkdir", "mknod", "symlink", "link"].map((request) => `${request}: permission denied`),
    ...["rename", "renameat", "unlinkat"].map((request) => `${request}: operation not permitted`),
    "readlink: invalid argument",
    "xattrwalk: operation not supported",
    "",
  ]);
});
