/** The commands for other programs' clients in the reference pages of MQTT and ntfy. */
import { ROOT } from "../../../tools/release/program.ts";

/** Returns the second block of commands in a document, changed to use a port. The first block starts the server. */
export function readCommands(document: string, port: string): string {
  const text = Deno.readTextFileSync(new URL(`docs/reference/${document}`, ROOT));
  const [, [, code]] = Array.from(text.matchAll(/^```sh\n(.*?)^```/gms));
  return `
    mosquitto_pub() { command mosquitto_pub -p ${port} "$@"; }
    mosquitto_sub() { command mosquitto_sub -p ${port} "$@"; }
    ${code.replaceAll("127.0.0.1:2586", `127.0.0.1:${port}`)}`;
}
