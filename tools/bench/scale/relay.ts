/**
 * The least that a hub must do for an event: reads it from NATS, and writes it to a client. Its arguments are the
 * address of the server and a subject.
 */
const [address, subject] = Deno.args;
const [hostname, port] = address.split(":");
const listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
console.error(`listening on 127.0.0.1:${listener.addr.port}`);
const client = await listener.accept();
const nats = await Deno.connect({ hostname, port: Number(port) });
const utf8 = new TextEncoder();
await nats.write(utf8.encode(`CONNECT {"verbose":false}\r\nSUB ${subject} 1\r\n`));

const PONG = utf8.encode("PONG\r\n");
const [MESSAGE] = utf8.encode("MSG");
const buffer = new Uint8Array(16 * 1024);
for (let count; (count = await nats.read(buffer)) !== null;) {
  // The server also sends a greeting and pings.
  if (buffer[0] === MESSAGE) await client.write(buffer.subarray(0, count));
  else await nats.write(PONG);
}
