/** The dashboard of docs/grafana.json and the alerts of monitoring.md, on a real Prometheus. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { HubProcess } from "../../servers/hub/hub_process.ts";
import { until } from "../../support/deadline.ts";
import { shell } from "../../support/ollie.ts";
import { freePort } from "../../support/ports.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { readExamples } from "./examples.ts";

/** A part of the dashboard. */
interface Panel {
  readonly title: string;
  readonly targets?: readonly { readonly expr: string }[];
}

const { panels }: { panels: readonly Panel[] } = JSON.parse(
  Deno.readTextFileSync(new URL("../../../docs/grafana.json", import.meta.url)),
);

const [ALERT_RULES] = readExamples("docs/operations/monitoring.md", "\n## Alerts\n", "yaml");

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

Deno.test("the dashboard and the alerts name only metrics that the hub has", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await using jobs = bus.work("resize", "color");
  await jobs.ready;
  await using hub = await HubProcess.start(directory.path);
  let metrics = "";
  await until(
    "the counts of the group",
    async () => (metrics = await (await fetch(`${hub.url}/metrics`)).text()).includes("resize"),
  );
  const named = (JSON.stringify(panels) + ALERT_RULES).matchAll(/\bollie_\w+/g);
  for (const name of new Set(Array.from(named, ([name]) => name))) {
    assert.match(metrics, new RegExp(`^${name}[ {]`, "m"));
  }
});

Deno.test("each alert fires for a hub in trouble, and none for a healthy one", async () => {
  using directory = temporaryDirectory();
  const samples = {
    ollie_max_lag_seconds: { healthy: "0x28 90 90", troubled: "0+60x30" },
    ollie_disk_available_bytes: { healthy: "50000000000-1000x30", troubled: "50000000000-500000000x30" },
    ollie_group_dead: { healthy: "0x30", troubled: "1x30" },
    ollie_group_waiting: { healthy: "5x30", troubled: "5x30" },
    ollie_group_retrying: { healthy: "0x30", troubled: "0x30" },
    ollie_group_workers: { healthy: "1x30", troubled: "0x30" },
  };
  const test = {
    interval: "1m",
    input_series: Object.entries(samples).flatMap(([name, hubs]) =>
      Object.entries(hubs).map(([hub, values]) => ({ series: `${name}{instance="${hub}"}`, values }))
    ),
    promql_expr_test: [{
      expr: 'count by (instance) (ALERTS{alertstate="firing"})',
      eval_time: "30m",
      exp_samples: [{ labels: '{instance="troubled"}', value: 4 }],
    }],
  };
  Deno.writeTextFileSync(`${directory.path}/rules.yml`, ALERT_RULES);
  Deno.writeTextFileSync(`${directory.path}/test.yml`, JSON.stringify({ rule_files: ["rules.yml"], tests: [test] }));
  const script = "promtool check rules rules.yml && promtool test rules test.yml";
  const { code, stdout, stderr } = await shell(script, { cwd: directory.path });
  assert.equal(code, 0, stdout + stderr);
});
