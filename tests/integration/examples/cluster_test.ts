/** The files of examples/cluster, with real NATS servers, HAProxy and nginx. */
import assert from "node:assert/strict";
import { randomInt } from "node:crypto";
import { openRawBus } from "../../../lib/backends/mod.ts";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { until } from "../../support/deadline.ts";
import { installOllie, Running } from "../../support/ollie.ts";
import { freePort, isPortListening } from "../../support/ports.ts";
import { REJECT_ON_LOSS, takeTexts } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { NatsServer } from "../backends/nats/nats_server.ts";
import { configureNginx } from "../servers/hub/web_server.ts";

const EXAMPLE = `${import.meta.dirname}/../../../examples/cluster`;

Deno.test("start.sh runs a cluster whose worker receives the first order", {
  ignore: Deno.build.os !== "linux",
}, async () => {
  using directory = temporaryDirectory();
  const bin = `${directory.path}/bin`;
  installOllie(bin);
  Deno.writeTextFileSync(`${bin}/nats-server`, `#!/bin/sh\nexec nats-server-current "$@"\n`, { mode: 0o755 });
  const inExample = ["env", "-C", EXAMPLE, `PATH=${bin}:${Deno.env.get("PATH")}`];
  // The example has fixed ports, so each run takes addresses of its own.
  const network = `127.${randomInt(1, 255)}.${randomInt(256)}`;
  // `timeout` passes a signal on to all programs that the script has started, as Ctrl-C does.
  await using cluster = new Running([...inExample, `LOOPBACK_NETWORK=${network}`, "timeout", "600", "./start.sh"]);
  await using _stop = {
    async [Symbol.asyncDispose]() {
      cluster.signal("SIGTERM");
      await cluster.status;
    },
  };
  const [, exportLine] = await cluster.stdout.take(3);
  await using worker = new Running([...inExample, exportLine!.replace("export ", ""), "./worker.sh", "xargs", "echo"]);
  assert.equal(await worker.stdout.next(), "book");
});

Deno.test("clients behind nginx get no error and miss no event while each hub restarts", async () => {
  await using stack = new AsyncDisposableStack();
  const directory = stack.use(temporaryDirectory());
  const nats = stack.use(await NatsServer.start({ jetStream: true }));
  const [port, ...hubPorts] = await Array.fromAsync({ length: 4 }, () => freePort());
  // A process might start so slowly that nginx would forget the last failure even without the example's settings.
  const startHub = async (port: number) => {
    const bus = stack.use(await openRawBus(nats.url()));
    return stack.use(await serveHub(bus, { port, anonymous: true, trustedProxies: ["127.0.0.1"] }));
  };
  const hubs = await Array.fromAsync(hubPorts, startHub);
  const example = Deno.readTextFileSync(`${EXAMPLE}/nginx.conf`);
  const local = example.replace("listen 80", `listen 127.0.0.1:${port}`)
    .replace(/10\.0\.0\.1(\d):8080/g, (_, number) => `127.0.0.1:${hubPorts[number - 1]}`);
  stack.use(new Running(configureNginx(directory.path, local)));
  await until("nginx", () => isPortListening(port));

  const client = stack.use(await openRawBus(`ws://127.0.0.1:${port}`));
  const events = stack.use(client.subscribe("color", REJECT_ON_LOSS));
  await events.ready;
  const expected: string[] = [];
  /** Publishes often enough for nginx to try each hub. */
  const publishRound = async () => {
    for (const _ of hubs) {
      const body = `${expected.length}`;
      const response = await fetch(`http://127.0.0.1:${port}/pub/color`, { method: "POST", body });
      assert.equal(response.status, 200, await response.text());
      await client.publish("color", `${body} again`);
      expected.push(body, `${body} again`);
    }
  };
  for (const [at, hub] of hubs.entries()) {
    await hub.close();
    await publishRound();
    await startHub(hubPorts[at]);
  }
  await publishRound();
  assert.deepEqual(await takeTexts(events, expected.length), expected);
});
