/** The dashboard of docs/grafana.json, on a real Prometheus that reads a real hub. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { HubProcess } from "../../servers/hub/hub_process.ts";
import { until } from "../../support/deadline.ts";
import { freePort } from "../../support/ports.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** A part of the dashboard. */
interface Panel {
  readonly title: string;
  readonly targets?: readonly { readonly expr: string }[];
}

const { panels }: { panels: readonly Panel[] } = JSON.parse(
  Deno.readTextFileSync(new URL("../../../docs/grafana.json", import.meta.url)),
);

/** A Prometheus that reads a hub five times a second. */
class Prometheus implements AsyncDisposable {
  readonly #directory = temporaryDirectory();
  readonly #child: Deno.ChildProcess;
  readonly #url: string;

  constructor(target: string, port: number) {
    const { path } = this.#directory;
    const address = `127.0.0.1:${port}`;
    this.#url = `http://${address}`;
    const config = {
      global: { scrape_interval: "200ms", scrape_timeout: "200ms" },
      scrape_configs: [{ job_name: "ollie", static_configs: [{ targets: [target] }] }],
    };
    // YAML contains JSON.
    Deno.writeTextFileSync(`${path}/prometheus.yml`, JSON.stringify(config));
    this.#child = new Deno.Command("prometheus", {
      args: [
        `--config.file=${path}/prometheus.yml`,
        `--storage.tsdb.path=${path}/data`,
        `--web.listen-address=${address}`,
      ],
      stdin: "null",
      stdout: "null",
      stderr: "null",
    }).spawn();
  }

  /** Evaluates an expression. Returns its values; none while Prometheus starts. */
  async query(expression: string): Promise<number[]> {
    let response;
    try {
      response = await fetch(`${this.#url}/api/v1/query?${new URLSearchParams({ query: expression })}`);
    } catch {
      return [];
    }
    // It has yet to load its data.
    if (response.status === 503) {
      await response.body?.cancel();
      return [];
    }
    const { status, error, data } = await response.json();
    assert.equal(status, "success", `${expression}: ${error}`);
    return data.result.map(({ value: [, text] }: { value: [number, string] }) => Number(text));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.#child.status;
    this.#directory[Symbol.dispose]();
  }
}

Deno.test("every expression of the dashboard has a value on a real Prometheus", async () => {
  const expressions = panels.flatMap(({ targets = [] }) => targets.map(({ expr }) => expr));
  assert(expressions.length > 15);
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await using hub = await HubProcess.start(directory.path);
  await using spoke = new Spoke(hub.url.replace("http", "ws"));
  spoke.addEventListener("color", () => {});
  await using jobs = bus.work("resize", "color");
  await jobs.ready;
  await using prometheus = new Prometheus(new URL(hub.url).host, await freePort());
  for (const expression of expressions) {
    // Replace the variables of the dashboard, as Grafana does.
    const query = expression.replaceAll("$__rate_interval", "1m").replaceAll("$instance", ".*");
    await until(`a value of ${query}`, async () => {
      spoke.dispatchEvent(new CustomEvent("color", { detail: "red" }));
      const values = await prometheus.query(query);
      return values.length > 0 && values.every(Number.isFinite);
    });
  }
});

Deno.test("the expressions of the dashboard name only metrics that the hub has", async () => {
  await using hub = await HubProcess.start();
  const metrics = await (await fetch(`${hub.url}/metrics`)).text();
  const named = JSON.stringify(panels).matchAll(/\bollie_(?!group_)\w+/g);
  for (const name of new Set(Array.from(named, ([name]) => name))) {
    assert.match(metrics, new RegExp(`^${name}[ {]`, "m"));
  }
});
