/** Incident drills with the commands of docs/operations/troubleshooting.md. No remedy may lose work. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { existsSync } from "node:fs";
import { openRawBus } from "../../../lib/backends/mod.ts";
import { openBus } from "../../../mod.ts";
import { ROOT } from "../../../tools/release/program.ts";
import { PacketClient } from "../../servers/mqtt/packet_client.ts";
import { startServers } from "../../support/all_servers.ts";
import { until, within } from "../../support/deadline.ts";
import { OLLIE, ollie, Running, shell, succeed } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { NatsServer } from "../backends/nats/nats_server.ts";

const PAGE = Deno.readTextFileSync(new URL("docs/operations/troubleshooting.md", ROOT));

/** Returns the command in the guide's text that begins with some words. */
function findCommand(start: string): string {
  return PAGE.split("`").find((code) => code.startsWith(start)) ?? assert.fail(`the guide lacks: ${start}`);
}

/** Hangs in its first attempt, and appends each later payload to a file. */
const HANDLER = 'cd "$0"; [ -e hung ] || { touch hung; exec sleep 600; }; cat >>handled';

for (const store of ["dir:", "sqlite:"]) {
  Deno.test(`an operator with only the troubleshooting guide ends an incident on ${store}, and loses no job`, async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    const [BUS, tokens] = [`${store}${path}/bus`, `${path}/tokens`];
    const addToken = async (...args: string[]) => (await succeed("token", "add", tokens, ...args)).trim();
    const fullToken = await addToken("ops", "--all");
    const password = Buffer.from(await addToken("porch", "--pub", "camera.>", "--schedule", "camera.>"));
    await using servers = await startServers("--9p-anonymous", "--tokens", tokens, BUS);
    const HUB = servers.hub.replace("http://", `ws://:${fullToken}@`);
    const run = async (command: string, values: Readonly<Record<string, string>> = {}) => {
      assert(PAGE.includes(command), `the guide lacks: ${command}`);
      const script = command.replace(/\b(ID|NAME|TOKEN_FILE)\b/g, (name) => `'${values[name]}'`);
      const { stdout, stderr } = await shell(script, { env: { BUS, HUB } });
      return stdout + stderr;
    };

    await using bus = await openBus(HUB);
    await using stuck = bus.subscribe("camera.clip");
    await stuck.ready;
    const { id } = await bus.publish("camera.clip", "a");
    for (const payload of "bc") await bus.publish("camera.clip", payload);
    const workOptions = ["-g", "resize", "-e", "camera.clip", "--order", "topic", "--retries", "0", "--drain"];
    await using worker = new Running([...OLLIE, "work", ...workOptions, BUS, "--", "sh", "-c", HANDLER, path]);
    await until("the hung job", () => existsSync(`${path}/hung`));
    await bus.publish("camera.alarm", "smoke");
    const porch = servers.hub.replace("http://", `ws://:${password}@`);
    await succeed("pub", "--cron", "0 0 29 2 *", "-d", "x", porch, "camera.frame");
    await succeed("pub", "--in", "1d", "-d", "x", porch, "camera.report");
    using device = await PacketClient.connect(servers.mqtt, { clientId: "cam7", username: "u", password });
    for (let count = 0; count < 120; count++) await device.publish("camera/frame", "x".repeat(1000));

    assert.match(await run(`ollie events --last 10 -f text "$BUS"`), /camera\.frame/);
    await until("the lag", async () => /\t[1-9]\d*\tcamera\.clip$/m.test(await run("OLLIE_BUS=$HUB ollie clients")));
    assert.match(
      await run("OLLIE_BUS=$HUB ollie clients"),
      /^mqtt-1:cam7\tmqtt\tporch\t127\.0\.0\.1\t\S+\t120\t120000\t/m,
    );
    assert.match(await run('ollie topics "$BUS" | sort -rnk 4 | head'), /^camera\.frame\t/);
    assert.match(await run('ollie doctor "$BUS"'), /free/);
    // The hub is confined, and must still measure its memory and its disk.
    const metrics = await fetch(`${servers.hub}/metrics`, { headers: { authorization: `Bearer ${fullToken}` } });
    assert.match(await metrics.text(), /^ollie_disk_available_bytes \d{6}.*^process_resident_memory_bytes \d{8}/ms);

    await run("ollie token revoke TOKEN_FILE NAME", { TOKEN_FILE: tokens, NAME: "porch" });
    await device.next("disconnect");
    const [, schedule] = /\tcamera\.frame\t(\S+)\t.*\tporch$/m.exec(await run('ollie later "$BUS"')) ?? assert.fail();
    await run('ollie later cancel "$BUS" ID', { ID: schedule });
    assert.match(await run('ollie later "$BUS"'), /^\S+\tcamera\.report\t.*\n$/);
    assert.match(await run(findCommand("ollie prune -e")), /^removed 20 events/);
    assert.equal(await succeed("events", "-f", "text", "-e", "camera.alarm", BUS), "camera.alarm smoke\n");
    assert.match(await succeed("prune", "-e", "camera.clip", "--keep", "1", BUS), /^removed 0 events.*resize/);
    assert((await run('ollie jobs -g resize "$BUS"')).includes(id));
    await run('ollie jobs retry -g resize "$BUS" ID', { ID: id });
    assert.equal((await within(worker.status, "the last job")).code, 0);
    assert.equal(Deno.readTextFileSync(`${path}/handled`), "abc");
  });
}

for (const store of ["dir:", "sqlite:", "nats:"]) {
  Deno.test(`the guide's replacement for a missing worker runs only that worker's jobs on ${store}`, async () => {
    using directory = temporaryDirectory();
    await using server = store === "nats:" ? await NatsServer.start({ jetStream: true }) : undefined;
    const BUS = server?.url() ?? `${store}${directory.path}/bus`;
    await using bus = await openRawBus(BUS);
    await bus.publish("image.old", "");
    await ollie(["work", "-g", "resize", "-e", "image.>", "-e", "video.>", "--drain", BUS, "--", "true"]);
    for (const topic of ["image.new", "video.new"]) await bus.publish(topic, "");

    const [filter] = (await succeed("jobs", BUS)).trimEnd().split("\t")[10].split(" ");
    const remedy = findCommand("ollie work").replace("FILTER", filter)
      .replace("-- COMMAND", "--drain -- printenv OLLIE_TOPIC");
    const listHandled = async (command: string) => {
      const { code, stdout, stderr } = await shell(command, { env: { BUS } });
      assert.equal(code, 0, stderr);
      return stdout;
    };
    assert.equal(await listHandled(remedy.replace("resize", "resiez")), "");
    assert.equal(await listHandled(remedy), "image.new\n");
    assert.equal(await listHandled(remedy.replace(filter, "'video.>'")), "video.new\n");
  });
}
