/** `ollie hub --mqtt` with the clients of Mosquitto. */
import assert from "node:assert/strict";
import { ollie, Running, startHubWith } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

for (const version of ["311", "5"]) {
  Deno.test(`mosquitto_sub -V ${version} resumes its session`, async () => {
    using directory = temporaryDirectory();
    const { running, address } = await startHubWith("mqtt", [directory.path]);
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

Deno.test("ollie hub --mqtt accepts its tokens as passwords", async () => {
  using directory = temporaryDirectory();
  const tokens = `${directory.path}/tokens`;
  Deno.writeTextFileSync(tokens, "s3cret sensor pub=home.> sub=home.>\n");
  const { running, address } = await startHubWith("mqtt", ["-v", "--tokens", tokens]);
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
    "ollie hub: MQTT: closed a connection from 127.0.0.1: this server does not know that password",
  );
  Deno.writeTextFileSync(tokens, "0ther sensor all\n");
  for (let line; (line = await running.stderr.next()) !== `ollie hub: reloaded ${tokens}`;) {
    assert(line !== undefined);
  }
  assert.match(await publish("s3cret", "home/a"), /Bad User Name or Password/i);
  assert.equal(await publish("0ther", "away/a"), "");
});
