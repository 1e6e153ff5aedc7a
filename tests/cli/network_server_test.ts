/** `ollie mqtt` and `ollie ntfy`, with the clients and the commands that their documentation shows. */
import assert from "node:assert/strict";
import { has } from "../../tools/bench/server.ts";
import { temporaryDirectory } from "../temporary.ts";
import { ollie, Running, shell, startListening } from "./ollie.ts";

const ignore = !has("mosquitto_pub") || !has("mosquitto_sub");
if (ignore) console.error("there are no clients of Mosquitto on this machine: they are not tried");

/** Returns the second block of commands in a document, changed to use a port. The first block starts the server. */
function commandsIn(document: string, port: string): string {
  const text = Deno.readTextFileSync(new URL(`../../docs/${document}`, import.meta.url));
  const [, [, code]] = Array.from(text.matchAll(/^```sh\n(.*?)^```/gms));
  return `
    mosquitto_pub() { command mosquitto_pub -p ${port} "$@"; }
    mosquitto_sub() { command mosquitto_sub -p ${port} "$@"; }
    ${code.replaceAll("127.0.0.1:2586", `127.0.0.1:${port}`)}`;
}

Deno.test("the commands in docs/reference/mqtt.md do what they say", { ignore }, async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/a`;
  const { running, address } = await startListening("mqtt", ["-l", "127.0.0.1:0", bus]);
  await using _ = running;
  const { stdout, stderr } = await shell(commandsIn("mqtt.md", new URL(address).port).replaceAll("/tmp/a", bus));
  assert.deepEqual([stdout, stderr], ["home/kitchen 21.5\n", ""]);
  assert.equal((await ollie(["events", "-f", "text", bus])).stdout, "home.kitchen 21.5\nhome.kitchen 22\n");
});

for (const version of ["311", "5"]) {
  Deno.test(`mosquitto_sub -V ${version} resumes its session`, { ignore }, async () => {
    using directory = temporaryDirectory();
    const { running, address } = await startListening("mqtt", ["-l", "127.0.0.1:0", directory.path]);
    await using _ = running;
    const { port } = new URL(address);
    const expiry = version === "5" ? ["-x", "3600"] : [];
    const subscribe = [
      "mosquitto_sub",
      "-p",
      port,
      "-V",
      version,
      "-i",
      "reader",
      "-c",
      "-q",
      "1",
      "-t",
      "job/+",
      ...expiry,
    ];
    // Without this, the program writes its output only when it ends.
    await using first = new Running(["stdbuf", "-oL", ...subscribe, "-d"]);
    for (let line; !(line = await first.stdout.next())?.startsWith("Subscribed");) assert(line !== undefined);
    first.signal("SIGKILL");
    await first.status;
    await ollie(["pub", "-d", "1", directory.path, "job.a"]);
    await ollie(["pub", "-d", "2", directory.path, "job.b"]);
    await using second = new Running([...subscribe, "-C", "2", "-v"]);
    assert.deepEqual(await second.stdout.take(2), ["job/a 1", "job/b 2"]);
    assert.equal((await second.status).code, 0);
  });
}

Deno.test("ollie mqtt accepts the tokens of a hub as passwords", { ignore }, async () => {
  using directory = temporaryDirectory();
  const tokens = `${directory.path}/tokens`;
  Deno.writeTextFileSync(tokens, "s3cret sensor pub=home.> sub=home.>\n");
  const { running, address } = await startListening("mqtt", ["-v", "-l", "127.0.0.1:0", "--tokens", tokens]);
  await using _ = running;
  const publish = async (password: string, topic: string) => {
    const args = [
      "-p",
      new URL(address).port,
      "-u",
      "any",
      "-P",
      password,
      "-q",
      "1",
      "-t",
      topic,
      "-m",
      "x",
      "-V",
      "5",
    ];
    const { stderr } = await new Deno.Command("mosquitto_pub", { args }).output();
    return new TextDecoder().decode(stderr);
  };
  assert.equal(await publish("s3cret", "home/a"), "");
  assert.match(await publish("guess", "home/a"), /Bad User Name or Password/i);
  assert.match(await publish("s3cret", "away/a"), /Not authorized/i);
  assert.equal(
    await running.stderr.next(),
    'ollie mqtt: closes the connection of "": this server does not know that password',
  );
  Deno.writeTextFileSync(tokens, "0ther sensor\n");
  for (let line; (line = await running.stderr.next()) !== `ollie mqtt: reloaded ${tokens}`;) {
    assert(line !== undefined);
  }
  assert.match(await publish("s3cret", "home/a"), /Bad User Name or Password/i);
  assert.equal(await publish("0ther", "away/a"), "");
});

Deno.test("the commands in docs/reference/ntfy.md do what they say", async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/a`;
  const { running, address } = await startListening("ntfy", ["-l", "127.0.0.1:0", bus]);
  await using _ = running;
  const { stderr } = await shell(commandsIn("ntfy.md", new URL(address).port).replaceAll("/tmp/a", bus));
  assert.doesNotMatch(stderr, /ollie|bash/);
  const { stdout } = await ollie(["events", "-f", "{payload} {headers.title}", bus]);
  assert.equal(stdout, "disk full \nfailed Backup\ndone Backup\n");
});
