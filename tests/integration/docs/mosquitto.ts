/** Runs a real `mosquitto`, a broker for MQTT, on a free port. */
import { until } from "../../support/deadline.ts";
import { freePort, isPortListening } from "../../support/ports.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** A broker. Disposing kills it. */
export interface Mosquitto extends AsyncDisposable {
  /** Its port at 127.0.0.1. */
  readonly port: number;
  /** Its process id. */
  readonly pid: number;
}

/** Starts a broker, with further lines for its configuration, and waits until it accepts connections. */
export async function startMosquitto(settings = "", program = "mosquitto"): Promise<Mosquitto> {
  const port = await freePort();
  using directory = temporaryDirectory();
  const file = `${directory.path}/mosquitto.conf`;
  Deno.writeTextFileSync(file, `listener ${port} 127.0.0.1\nallow_anonymous true\n${settings}\n`);
  const child = new Deno.Command(program, { args: ["-c", file], stdout: "null", stderr: "null" }).spawn();
  await until("mosquitto", () => isPortListening(port));
  return {
    port,
    pid: child.pid,
    async [Symbol.asyncDispose]() {
      child.kill("SIGKILL");
      await child.status;
    },
  };
}
