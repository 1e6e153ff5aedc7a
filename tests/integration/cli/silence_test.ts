/** A subcommand that asks once gives up on a silent server, and a server logs why it drops a client. */
import assert from "node:assert/strict";
import { OPCODE, RawWebSocket } from "../../servers/hub/raw_websocket.ts";
import { ollie, shell, succeed } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { NatsServer } from "../backends/nats/nats_server.ts";
import { TestRedis } from "../backends/redis/redis_server.ts";
import { parsePort, startServers } from "../../support/all_servers.ts";

/**
 * Listens in place of a server. It passes the traffic on, until the client sends something that matches `from`. The
 * client then gets no further byte on this connection.
 */
function silenceServer(port: number, from: RegExp): { readonly port: number } & Disposable {
  const listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const serve = async (client: Deno.Conn) => {
    const server = await Deno.connect({ hostname: "127.0.0.1", port });
    let isSilent = from.test("");
    const requests = new TransformStream<Uint8Array, Uint8Array>({
      transform(bytes, controller) {
        isSilent ||= from.test(new TextDecoder("latin1").decode(bytes));
        if (!isSilent) controller.enqueue(bytes);
      },
    });
    const answers = new TransformStream<Uint8Array, Uint8Array>({
      transform: (bytes, controller) => isSilent ? undefined : controller.enqueue(bytes),
    });
    await Promise.allSettled([
      client.readable.pipeThrough(requests).pipeTo(server.writable),
      server.readable.pipeThrough(answers).pipeTo(client.writable, { preventClose: true }),
    ]);
  };
  (async () => {
    for await (const client of listener) serve(client);
  })();
  return { port: listener.addr.port, [Symbol.dispose]: () => listener.close() };
}

Deno.test("each one-shot subcommand fails with the address and a remedy when its server is silent", async () => {
  using directory = temporaryDirectory();
  await using servers = await startServers(directory.path);
  await using nats = await NatsServer.start({ jetStream: true });
  await using redis = await TestRedis.start();
  await ollie(["pub", "-d", "x", nats.url("a"), "t"]);
  const [hub, ninep] = [parsePort(servers.hub), parsePort(servers.ninep)];
  const atOnce = /^/;
  const cases: readonly (readonly [address: string, port: number, from: RegExp, subcommands: string])[] = [
    ["ws://HOST/", hub, atOnce, "jobs later clients pub events stat topics request doctor"],
    ["tcp:HOST", ninep, atOnce, "stat pub"],
    ["nats://HOST/a", nats.port, atOnce, "later pub"],
    ["redis://HOST/a", redis.port, atOnce, "stat pub"],
    // After the handshake of a WebSocket, after Tattach, and at the commands that publish or read.
    ["ws://HOST/", hub, /^[^G]/, "pub events stat request"],
    ["tcp:HOST", ninep, /^.{4}n/s, "stat pub events request"],
    ["nats://HOST/a", nats.port, /PUB a\.t|CONSUMER/, "pub events"],
    ["redis://HOST/a", redis.port, /XADD|XRANGE|XREAD|EVAL/i, "pub events"],
  ];
  await Promise.all(cases.map(async ([form, port, from, subcommands]) => {
    using silent = silenceServer(port, from);
    const address = form.replace("HOST", `127.0.0.1:${silent.port}`);
    await Promise.all(
      subcommands.split(" ").map(async (name) => {
        const args = name === "pub" || name === "request" ? ["-d", "x", address, "t"] : [address];
        const { code, stdout, stderr } = await ollie([name, ...args]);
        const said = `${name} at ${form} from ${from}: ${stdout}${stderr}`;
        assert.equal(code, 1, said);
        assert((stdout + stderr).includes(address), said);
        assert.match(stdout + stderr, /it does not answer[;:] (check the address|retry)/, said);
      }),
    );
  }));
});

Deno.test("ollie events waits for an event that takes longer than the timeout to arrive", async () => {
  using directory = temporaryDirectory();
  const payload = "x".repeat(100_000);
  await succeed("pub", "-d", payload, directory.path, "large");
  await using servers = await startServers(directory.path);
  await Promise.all([servers.hub.replace("http", "ws"), servers.ninep].map(async (address) => {
    // It holds the payload back until the client has asked on a second connection whether the server is there.
    const listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
    let held: PromiseWithResolvers<void> | undefined;
    const serve = async (client: Deno.Conn) => {
      held?.resolve();
      const server = await Deno.connect({ hostname: "127.0.0.1", port: parsePort(address) });
      const answers = new TransformStream<Uint8Array, Uint8Array>({
        async transform(bytes, controller) {
          if (bytes.length > 1000) await (held ??= Promise.withResolvers()).promise;
          controller.enqueue(bytes);
        },
      });
      await Promise.allSettled([
        client.readable.pipeTo(server.writable),
        server.readable.pipeThrough(answers).pipeTo(client.writable),
      ]);
    };
    (async () => {
      // The server may have stopped before the last connection is passed on.
      for await (const client of listener) serve(client).catch(() => {});
    })();
    const { stdout, stderr } = await ollie(["events", address.replace(/:\d+\/?$/, `:${listener.addr.port}`)]);
    listener.close();
    assert.deepEqual([stdout.trimEnd().length, stderr], [payload.length, ""], address);
  }));
});

Deno.test("ollie jobs fails when a hub stops in the middle of its answer", async () => {
  const body = () => new ReadableStream({ start: (controller) => controller.enqueue(new TextEncoder().encode("[")) });
  await using server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, () => new Response(body()));
  const address = `ws://127.0.0.1:${server.addr.port}/`;
  assert.equal(
    (await ollie(["jobs", address])).stderr,
    `ollie jobs: cannot ask ${address} for its work groups: it does not answer; ` +
      "check the address, and the log of the server\n",
  );
});

for (const transport of ["deno", "ws"]) {
  Deno.test(`each interface logs once why it drops clients, on the transport ${transport}`, async () => {
    using directory = temporaryDirectory();
    const tokens = `${directory.path}/tokens`;
    Deno.writeTextFileSync(tokens, "s3cret alice all\n", { mode: 0o600 });
    await using servers = await startServers(
      "--transport",
      transport,
      "--tokens",
      tokens,
      "--anonymous",
      "--9p-anonymous",
    );
    const { running, hub } = servers;
    const nextDrop = async () => {
      for (let line; (line = await running.stderr.next()) !== undefined;) if (line.includes(" closed ")) return line;
    };
    const sendThrice = (address: string, bytes: string) =>
      shell(
        `for i in 1 2 3; do exec 3<>/dev/tcp/127.0.0.1/${parsePort(address)}; printf '${bytes}' >&3; cat <&3; done`,
      );

    await sendThrice(servers.ninep, String.raw`\0\0\0\0\0\0\0`);
    assert.equal(
      await nextDrop(),
      "ollie hub: 9P: closed connection 1 from 127.0.0.1: a frame says that it has 0 bytes: it needs 7",
    );
    // A CONNECT with a line break and an escape in its identifier, and a CONNACK.
    await sendThrice(servers.mqtt, String.raw`\x10\x0f\0\4MQTT\4\2\0\0\0\3a\n\x1b\x20\2\0\0`);
    assert.match(
      await nextDrop() ?? "",
      /^ollie hub: MQTT: closed a connection of "a\\n\\u001b" from 127.0.0.1: .*CONNACK/,
    );

    using broken = await RawWebSocket.connect(parsePort(hub));
    await broken.send({ opcode: OPCODE.text + 2, payload: "" });
    assert.match(await nextDrop() ?? "", /^ollie hub: closed a connection from 127.0.0.1: the client broke a rule/);

    const headers = { authorization: "Bearer s3cret" };
    using _alice = await RawWebSocket.connect(parsePort(hub), { headers });
    const streams = [await fetch(`${hub}/sub/t`, { headers }), await fetch(`${servers.ntfy}/t/json`, { headers })];
    Deno.writeTextFileSync(tokens, "0ther bob all\n");
    await Promise.all(streams.map((response) => response.text()));
    const revoked = 'of "alice" from 127.0.0.1: the token is not valid any more';
    assert.deepEqual([await nextDrop(), await nextDrop(), await nextDrop()].sort(), [
      `ollie hub: closed a connection ${revoked}`,
      `ollie hub: closed connection 2 ${revoked}`,
      `ollie hub: ntfy: closed a connection ${revoked}`,
    ]);
  });
}
