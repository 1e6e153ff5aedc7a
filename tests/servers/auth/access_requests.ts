/** The tokens and requests of the tests of access to a hub. */
import { BytesReader, writeAll } from "../hub/bytes_reader.ts";
import { RawWebSocket } from "../hub/raw_websocket.ts";

export const TOKENS = `# who may do what

all-1 alice all
  pub.2   bob  pub=color pub=session.*.state\tsub=color
sub~3 carol sub=session.> sub=message.sent:*
pub~4 dave pub=>
`;

export const bearer = (token: string) => ({ Authorization: `Bearer ${token}` });

/** Returns the status of an answer, and its body. */
export async function ask(url: string, init?: RequestInit): Promise<[status: number, body: string]> {
  const response = await fetch(url, init);
  return [response.status, await response.text()];
}

/** Returns the status of a request that names another Host or Origin than `fetch` would. */
export async function fetchStatus(
  port: number,
  headers: Record<string, string>,
  request = "GET /healthz",
): Promise<number> {
  using connection = await Deno.connect({ hostname: "127.0.0.1", port });
  const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
  await writeAll(connection, new TextEncoder().encode(`${request} HTTP/1.1\r\n${lines.join("")}\r\n`));
  return Number((await new BytesReader(connection).takeUntil("\r\n"))?.split(" ")[1]);
}

/** Returns the status of the answer to a handshake: 101, or another one. */
export async function handshakeStatus(port: number, headers: Record<string, string>): Promise<number> {
  try {
    using _ = await RawWebSocket.connect(port, { headers });
    return 101;
  } catch (error) {
    return Number(/^HTTP\/1\.1 (\d+)/.exec((error as Error).message)?.[1]);
  }
}
