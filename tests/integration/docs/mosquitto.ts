/** Runs a real `mosquitto`, a broker for MQTT, on a free port. */
import { until } from "../../support/deadline.ts";

/** A broker. Disposing kills it. */
export interface Mosquitto extends AsyncDisposable {
  /** Its port at 127.0.0.1. */
  readonly port: number;
}

/** Starts a broker, and waits until it accepts connections. */
export async function startMosquitto(): Promise<Mosquitto> {
  const listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const { port } = listener.addr;
  listener.close();
  const child = new Deno.Command("mosquitto", { args: ["-p", `${port}`], stdout: "null", stderr: "null" }).spawn();
  await until("mosquitto", async () => {
    try {
      (await Deno.connect({ hostname: "127.0.0.1", port })).close();
      return true;
    } catch {
      return false;
    }
  });
  return {
    port,
    async [Symbol.asyncDispose]() {
      child.kill("SIGKILL");
      await child.status;
    },
  };
}
