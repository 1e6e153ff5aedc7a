/** `ollie work --batch` on NATS. */
import { checkNightlyImport } from "../../../cli/commands/nightly_import.ts";
import { checkBadRow, checkPause, checkPoisonRow } from "../../../cli/commands/work_batches.ts";
import { startListening } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { NatsServer } from "./nats_server.ts";

Deno.test("on NATS, a bad row of a batch dies alone", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await checkBadRow(server.url());
});

Deno.test("on NATS, a row that kills the worker of its batch dies alone", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await checkPoisonRow(server.url());
});

Deno.test("on NATS, no command starts in a paused group", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await checkPause(server.url());
});

Deno.test("through a hub on NATS, a bad row of a batch dies alone", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  const { running, address } = await startListening("hub", ["-l", "0", server.url()]);
  await using _hub = running;
  await checkBadRow(address.replace("http", "ws"));
});

Deno.test("on NATS, a nightly import loads each good row once, through kills and a second scan", async () => {
  using directory = temporaryDirectory();
  await using server = await NatsServer.start({ jetStream: true });
  await checkNightlyImport(server.url(), directory.path, "2m");
});
