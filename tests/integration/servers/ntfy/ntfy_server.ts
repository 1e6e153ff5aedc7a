/** ntfy's own server, as a process. */
import { until } from "../../../support/deadline.ts";
import { Running } from "../../../support/ollie.ts";
import { freePort } from "../../../support/ports.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { TOKEN } from "./requests.ts";

/** The bcrypt hash of `PASSWORD` in `requests.ts`. */
const PASSWORD_HASH = "$2a$10$WVsC7F8Gr9/xvV8TS8W06OmzqnEg.x3wasMIDW/oqV9OVYnOt3nb2";

/** Starts ntfy's server, without the limits that a quick client would reach. */
export async function startNtfy(
  hasLogin = false,
  args: readonly string[] = [],
): Promise<AsyncDisposable & { readonly url: string; readonly pid: number }> {
  await using held = new AsyncDisposableStack();
  const { path } = held.use(temporaryDirectory());
  const address = `127.0.0.1:${await freePort()}`;
  const url = `http://${address}`;
  const login = {
    "auth-file": `${path}/users.db`,
    "auth-default-access": "deny-all",
    "auth-users": [`ana:${PASSWORD_HASH}:user`],
    "auth-tokens": [`ana:${TOKEN}`],
    "auth-access": ["ana:private:rw", "ana:inbox:wo"],
  };
  const settings = {
    "listen-http": address,
    "base-url": url,
    "log-level": "error",
    "attachment-cache-dir": `${path}/files`,
    "message-delay-limit": "10d",
    "visitor-request-limit-exempt-hosts": "127.0.0.1",
    "visitor-subscription-limit": 1000,
    ...hasLogin ? login : {},
  };
  Deno.writeTextFileSync(`${path}/server.yml`, JSON.stringify(settings));
  const { pid } = held.use(new Running(["ntfy", "serve", "--config", `${path}/server.yml`, ...args]));
  await until("ntfy's server", () => fetch(`${url}/v1/health`).then((response) => response.json(), () => false));
  const moved = held.move();
  return { url, pid, [Symbol.asyncDispose]: () => moved.disposeAsync() };
}
