/** A `HubBus` over TLS. */
import { HubProcess } from "../../servers/hub/hub_process.ts";
import { ollie } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { certificate, UNKNOWN_ISSUER } from "../../support/certificate.ts";
import assert from "node:assert/strict";

Deno.test("ollie pub reports that it does not trust a hub's certificate", async () => {
  using directory = temporaryDirectory();
  const [cert, key] = await certificate(directory.path, "hub");
  await using hub = await HubProcess.start("--cert", cert, "--key", key);
  const { code, stderr } = await ollie(["pub", "-d", "x", `wss://127.0.0.1:${hub.port}`], {
    env: { DENO_TLS_CA_STORE: "mozilla" },
  });
  assert.equal(code, 1);
  assert.equal(stderr, `ollie pub: cannot connect to wss://127.0.0.1:${hub.port}/: ${UNKNOWN_ISSUER}\n`);
});

Deno.test("ollie pub reports a certificate that it does not trust, also if a proxy answers a request without TLS", async () => {
  using directory = temporaryDirectory();
  const [cert, key] = (await certificate(directory.path, "hub")).map((path) => Deno.readTextFileSync(path));
  let plain = 0;
  await using encrypted = Deno.serve({ hostname: "127.0.0.1", port: 0, cert, key, onListen: () => {} }, () => {
    return new Response("", { status: 400 });
  });
  // If a request does not begin as TLS, a proxy answers with an unencrypted error.
  using proxy = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const serving = (async () => {
    for await (const client of proxy) {
      const first = new Uint8Array(4096);
      const length = await client.read(first) ?? 0;
      if (first[0] !== 0x16) {
        plain++;
        await client.write(new TextEncoder().encode("HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n"));
        client.close();
        continue;
      }
      const server = await Deno.connect({ hostname: "127.0.0.1", port: encrypted.addr.port });
      await server.write(first.subarray(0, length));
      client.readable.pipeTo(server.writable).catch(() => {});
      server.readable.pipeTo(client.writable).catch(() => {});
    }
  })();
  const url = `wss://:secret@127.0.0.1:${proxy.addr.port}`;
  const untrusted = await ollie(["pub", "-d", "x", url], { env: { DENO_TLS_CA_STORE: "mozilla" } });
  assert.deepEqual([untrusted.code, untrusted.stderr, plain], [
    1,
    `ollie pub: cannot connect to wss://127.0.0.1:${proxy.addr.port}/: ${UNKNOWN_ISSUER}\n`,
    0,
  ]);
  const trusted = await ollie(["pub", "-d", "x", "--ca", `${directory.path}/hub-cert.pem`, url]);
  assert.match(trusted.stderr, /the server there accepts no WebSocket \(status 400\)/);
  proxy.close();
  await serving.catch(() => {});
});
