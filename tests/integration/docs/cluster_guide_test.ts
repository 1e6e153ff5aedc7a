/** The rolling restart of docs/guides/cluster.md, behind a real nginx with the configuration of that page. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../lib/backends/mod.ts";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { until } from "../../support/deadline.ts";
import { Running } from "../../support/ollie.ts";
import { parseExamples } from "../../support/page.ts";
import { freePort, isPortListening } from "../../support/ports.ts";
import { REJECT_ON_LOSS, takeTexts } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { NatsServer } from "../backends/nats/nats_server.ts";
import { configureNginx } from "../servers/hub/web_server.ts";

Deno.test("clients behind nginx get no error and miss no event while each hub restarts", async () => {
  await using stack = new AsyncDisposableStack();
  const directory = stack.use(temporaryDirectory());
  const nats = stack.use(await NatsServer.start({ jetStream: true }));
  const [port, ...hubPorts] = await Array.fromAsync({ length: 4 }, () => freePort());
  // A process might start so slowly that nginx would forget the last failure even without the page's settings.
  const startHub = async (port: number) => {
    const bus = stack.use(await openRawBus(nats.url()));
    return stack.use(await serveHub(bus, { port, anonymous: true, trustedProxies: ["127.0.0.1"] }));
  };
  const hubs = await Array.fromAsync(hubPorts, startHub);
  const example = parseExamples("docs/guides/cluster.md").find(({ language }) => language === "nginx")?.code ?? "";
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
