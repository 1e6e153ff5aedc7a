/** A hub whose jobs a test takes over HTTP. */
import assert from "node:assert/strict";
import { serveHub, type ServeHubOptions } from "../../../../lib/servers/hub/mod.ts";
import { MemoryBus } from "../../../../lib/backends/mod.ts";
import { transportOption } from "../transport.ts";

/** A hub on a bus in memory. */
export class Served extends AsyncDisposableStack {
  readonly bus: MemoryBus;
  readonly url: string;

  private constructor(bus: MemoryBus, url: string) {
    super();
    this.bus = bus;
    this.url = url;
  }

  static async start(options: ServeHubOptions = {}, bus = new MemoryBus()): Promise<Served> {
    const hub = await serveHub(bus, { port: 0, ...transportOption(), ...options });
    const served = new Served(bus, hub.url);
    served.use(bus);
    served.use(hub);
    return served;
  }

  async ask(method: string, path: string, { body, token }: { body?: string; token?: string } = {}) {
    const headers: Record<string, string> = token === undefined ? {} : { authorization: `Bearer ${token}` };
    const response = await fetch(`${this.url}/work${path}`, { method, body, headers });
    return { status: response.status, headers: response.headers, text: await response.text() };
  }

  /** Takes a job, and returns its name. */
  async take(path = "/g"): Promise<string> {
    const { status, headers, text } = await this.ask("POST", path);
    assert.equal(status, 200, text);
    return headers.get("ollie-job") ?? "";
  }

  /** Creates a group and publishes events for it. */
  async publishTo(group: string, ...payloads: readonly string[]): Promise<void> {
    await using jobs = this.bus.work(group, "image.*");
    await jobs.ready;
    for (const payload of payloads) await this.bus.publish("image.new", payload, { headers: { "x-size": "5" } });
  }
}
