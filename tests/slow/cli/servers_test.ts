/** Each server as a process, on a directory and on `mem:`, with a client of its protocol. */
import assert from "node:assert/strict";
import { TestClient } from "../../servers/mqtt/mqtt_client.ts";
import { OLLIE, Running, startHubWith, startListening, succeed } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

for (const kind of ["a directory", "mem:"]) {
  /** Registers a test that gets the address of a server, which runs until the test ends. */
  const test = (
    server: "hub" | "serve9p" | "mqtt" | "ntfy",
    name: string,
    run: (address: string) => Promise<void>,
  ) => {
    const isHubOption = server === "mqtt" || server === "ntfy";
    Deno.test(`ollie ${isHubOption ? `hub --${server}` : server} on ${kind} ${name}`, async () => {
      using directory = temporaryDirectory();
      const listen = server === "serve9p" ? `unix:${directory.path}/s` : kind === "mem:" ? "tcp:0" : ":0";
      const bus = kind === "mem:" ? kind : `${directory.path}/bus`;
      const { running, address } = isHubOption
        ? await startHubWith(server, [bus])
        : await startListening(server, ["--listen", listen, bus]);
      await using _server = running;
      await run(server === "hub" ? address.replace("http", "ws") : address);
    });
  };

  test("hub", "passes a request to ollie sub and ollie work, and the reply back", async (address) => {
    await using sub = await Running.sub("-m", "-e", "echo", "-f", "text", address);
    await using worker = new Running([...OLLIE, "work", "-g", "g", "-e", "echo", "--reply", address, "--", "cat"]);
    assert.match(await worker.stderr.next() ?? "", /working on/);
    assert.equal(await succeed("request", "-d", "red", address, "echo"), "red");
    assert.equal(await sub.stdout.next(), "echo red");
    assert.match(await succeed("jobs", address), /^g\t/);
  });

  test("serve9p", "passes an event to ollie sub", async (address) => {
    await using sub = await Running.sub("-m", "-e", "echo", "-f", "text", address);
    await succeed("pub", "-d", "red", address, "echo");
    assert.equal(await sub.stdout.next(), "echo red");
  });

  test("mqtt", "passes a message to a subscriber", async (address) => {
    await using client = await TestClient.connect(address);
    await client.client.subscribeAsync("home/#");
    await client.client.publishAsync("home/kitchen", "21.5", { qos: 1 });
    assert.deepEqual(await client.take(1), ["home/kitchen 21.5"]);
  });

  test("ntfy", "passes a message to a subscriber", async (address) => {
    const { body } = await fetch(`${address}/backup/raw`);
    await (await fetch(`${address}/backup`, { method: "POST", body: "disk full" })).text();
    let received = "";
    for await (const text of body?.pipeThrough(new TextDecoderStream()) ?? []) {
      if ((received += text).trimStart().endsWith("\n")) break;
    }
    assert.equal(received.trim(), "disk full");
  });
}
