/** Hubs and their clients turn off Nagle's algorithm, which would delay events by 40 ms. strace shows the option. */
import assert from "node:assert/strict";
import { HubProcess } from "../../../servers/hub/hub_process.ts";
import { until } from "../../../support/deadline.ts";
import { OLLIE, Running } from "../../../support/ollie.ts";
import { freePort } from "../../../support/ports.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { certificate } from "../../../support/certificate.ts";

const STRACE = ["strace", "-f", "--seccomp-bpf", "-yy", "-e", "trace=setsockopt"];

/** Runs a command with one line of input. Returns the number of its connections to a port with `TCP_NODELAY`. */
async function countNoDelayConnections(port: number, ...command: string[]): Promise<number> {
  await using traced = new Running([...STRACE, ...command]);
  await traced.write("red\n");
  await traced.closeInput();
  const lines = await traced.stderr.rest();
  assert.equal((await traced.status).code, 0, lines.join("\n"));
  return lines.filter((line) => line.includes(`:${port}]>, SOL_TCP, TCP_NODELAY, [1]`)).length;
}

for (const scheme of ["ws", "wss"]) {
  Deno.test(`a program with --allow-net alone sets TCP_NODELAY for ${scheme}://, also in a bundle`, async () => {
    using directory = temporaryDirectory();
    const [cert, key] = await certificate(directory.path, "hub");
    await using hub = await HubProcess.start(...scheme === "wss" ? ["--cert", cert, "--key", key] : []);
    const [source, bundle] = [`${directory.path}/program.js`, `${directory.path}/bundle.js`];
    Deno.writeTextFileSync(
      source,
      `import { openBus } from "${import.meta.resolve("../../../../mod.ts")}";
      import { Spoke } from "${import.meta.resolve("../../../../lib/spoke/mod.ts")}";
      const [url, ca] = ${JSON.stringify([`${scheme}://127.0.0.1:${hub.port}`, Deno.readTextFileSync(cert)])};
      for (const client of [new Spoke(url, { ca }), await openBus(url, { ca })]) {
        await client.publish("color", "x".repeat(2000));
        await client.close();
      }`,
    );
    await using bundler = new Running([Deno.execPath(), "bundle", "--quiet", "--output", bundle, source]);
    assert.equal((await bundler.status).code, 0);
    for (const program of [source, bundle]) {
      assert.equal(await countNoDelayConnections(hub.port, Deno.execPath(), "run", "--allow-net", program), 2, program);
    }
  });
}

Deno.test("ollie pub sets TCP_NODELAY for lines, and spares one event the time to load ws", async () => {
  await using hub = await HubProcess.start();
  const command = [...OLLIE, "pub", `ws://127.0.0.1:${hub.port}`];
  assert.equal(await countNoDelayConnections(hub.port, ...command, "--lines"), 1);
  assert.equal(await countNoDelayConnections(hub.port, ...command), 0);
});

for (const transport of ["ws", "deno"]) {
  Deno.test(`a hub with TLS on ${transport} sets TCP_NODELAY on its listener, for all its connections`, async () => {
    using directory = temporaryDirectory();
    const [cert, key] = await certificate(directory.path, "hub");
    const [address, trace] = [`127.0.0.1:${await freePort()}`, `${directory.path}/trace`];
    const command = [...OLLIE, "hub", "--listen", address, "--transport", transport, "--cert", cert, "--key", key];
    // With -D, the process that the test kills is the hub.
    await using hub = new Running([...STRACE, "-D", "-o", trace, ...command, "mem:"]);
    await hub.listening();
    await until("the option", () => Deno.readTextFileSync(trace).includes(`[${address}]>, SOL_TCP, TCP_NODELAY, [1]`));
  });
}
