// A program in Deno that does what `ollie hub`, `ollie serve9p`, `ollie link` and `ollie prune` do.
import { link, openBus } from "@ollie/ollie";
import { compileFilter } from "@ollie/ollie/unstable/backend";
import { serveHub, Tokens } from "@ollie/ollie/hub";
import { serveNinep } from "@ollie/ollie/ninep";

const [path = ""] = Deno.args;
await using bus = await openBus(path, { retention: { keep: 100_000 }, log: console.error });
await using files = await serveNinep(bus, { listen: "tcp:0" });
await using hub = await serveHub(bus, { port: 0, tokens: await Tokens.parse("s3cret alice all") });

await using remote = await openBus(files.addresses[0] ?? "");
await using browsers = await openBus(`ws://:s3cret@${new URL(hub.url).host}`);
await using colors = browsers.subscribe(["color", "session.>"]);
await colors.ready;
await remote.publish("color", "red");
console.log((await colors.next()).value?.text());

await using copy = await openBus("mem:");
await using copied = copy.subscribe(">");
await using running = await link(bus, copy, { filter: "session.>" });
await remote.publish("color", "green");
await browsers.publish("session.abc123.state", { up: true });
const { value: event } = await copied.next();
console.log(event?.topic, event?.detail, compileFilter("session.*.state")(event?.topic ?? ""));
await running.close();

const { events, bytes } = await bus.prune({ keep: 1 });
console.log({ events, bytes });
console.log((await fetch(hub.url)).headers.get("content-type"), (await fetch(`${hub.url}/metrics`)).status);
