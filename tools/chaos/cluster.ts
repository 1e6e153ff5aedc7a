/** The cluster of examples/cluster. Its configurations and scripts come from that folder. */
import assert from "node:assert/strict";
import { sleep } from "../../lib/platform/async/timers.ts";
import { until } from "../../tests/support/deadline.ts";
import { OLLIE_IN_SHELL, shell } from "../../tests/support/ollie.ts";
import { SupervisedProcess } from "../soak/supervised.ts";
import { addMachine, createSwitch, PRIVATE_DIRECTORY } from "./network.ts";

const EXAMPLE = new URL("../../examples/cluster/", import.meta.url);

/** IP address of the proxy. */
export const PROXY = "10.0.0.20";

/** Address of the bus behind the hubs. */
export const BUS = "nats://10.0.0.1,10.0.0.2,10.0.0.3/app";

/** The command of the workers. Each tenth job fails once, so that the faults also hit the records of retries. */
const HANDLER_SCRIPT = `#!/bin/sh
order=$(cat)
sleep 0.2
case $order/$OLLIE_ATTEMPT in *0/1) exit 1; esac
echo "$order"
`;

/** A machine and its one program. */
export interface Host {
  readonly address: string;
  readonly process: SupervisedProcess;
}

/** The parts of a node's `/jsz` that name the leader of each stream. */
interface JetStreamReport {
  readonly account_details?: { stream_detail?: { name: string; cluster?: { leader?: string } }[] }[];
}

/** The nodes, the hubs, the proxy and the workers. */
export class Cluster implements AsyncDisposable {
  readonly nodes: Host[] = [];
  readonly hubs: Host[] = [];
  readonly workers: Host[] = [];
  readonly processes: SupervisedProcess[] = [];
  /** The token of the clients. */
  token = "";
  readonly #log: (text: string) => void;

  /** @param log receives the standard error of all programs */
  constructor(log: (text: string) => void) {
    this.#log = log;
  }

  /** Starts the nodes, the hubs and the proxy, and publishes the first event. */
  async start(): Promise<void> {
    createSwitch("10.0.0.100");
    for (const n of [1, 2, 3]) {
      const command = "nats-server-current -c nats.conf";
      this.nodes.push(this.#startHost(`node${n}`, `10.0.0.${n}`, command, readExample("nats.conf")));
    }
    await this.waitForNodes();
    this.token = await this.#run("ollie token add tokens app --all");
    const tokens = Deno.readTextFileSync(`${PRIVATE_DIRECTORY}/tokens`);
    for (const n of [1, 2, 3]) {
      this.hubs.push(this.#startHost(`hub${n}`, `10.0.0.1${n}`, "./hub.sh", { ...readExample("hub.sh"), tokens }));
    }
    await this.waitForHubs();
    this.#startHost("proxy", PROXY, "haproxy -f haproxy.cfg", readExample("haproxy.cfg"));
    await this.#run(readExample("publish.sh")["publish.sh"]);
  }

  /** Starts a worker behind the proxy, and one that uses NATS itself. `onJob` receives the payload of each job that runs. */
  startWorkers(onJob: (payload: string) => void): void {
    const files = { ...readExample("worker.sh"), "ship.sh": HANDLER_SCRIPT };
    const command = (bus: string) => `OLLIE_BUS=${bus} ./worker.sh ./ship.sh`;
    this.workers.push(
      this.#startHost("hub-worker", "10.0.0.31", command(`ws://:${this.token}@${PROXY}`), files, onJob),
      this.#startHost("nats-worker", "10.0.0.32", command(BUS), files, onJob),
    );
  }

  /** Waits until each node has caught up. */
  async waitForNodes(): Promise<void> {
    for (const { address } of this.nodes) await waitForStatus(`http://${address}:8222/healthz`, 200);
  }

  /** Waits until each hub is ready. */
  async waitForHubs(): Promise<void> {
    for (const { address } of this.hubs) await waitForStatus(`http://${address}:8080/readyz`, 200);
  }

  /** Returns the node that leads the stream. */
  async findLeader(): Promise<Host> {
    let leader: Host | undefined;
    await until("a leader", async () => {
      const report = await fetchReport<JetStreamReport>(this.nodes[0], "jsz?streams=true");
      const stream = report.account_details?.flatMap((account) => account.stream_detail ?? [])
        .find(({ name }) => name === "EVENTS");
      leader = this.nodes.find(({ process }) => process.name === stream?.cluster?.leader);
      return leader !== undefined;
    });
    return leader ?? assert.fail();
  }

  /** Returns the node to which a hub is connected. */
  async findNode(hub: Host): Promise<Host> {
    let found: Host | undefined;
    await until(`a connection of ${hub.process.name}`, async () => {
      for (const node of this.nodes) {
        const { connections } = await fetchReport<{ connections: { ip: string }[] }>(node, "connz");
        if (connections.some(({ ip }) => ip === hub.address)) found = node;
      }
      return found !== undefined;
    });
    return found ?? assert.fail();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.processes.map((process) => process.terminate()));
  }

  async #run(script: string): Promise<string> {
    const options = { cwd: PRIVATE_DIRECTORY, env: { TOKEN: this.token } };
    const { code, stdout, stderr } = await shell(script, options);
    assert.equal(code, 0, stderr);
    return stdout.trim();
  }

  #startHost(
    name: string,
    address: string,
    command: string,
    files: Readonly<Record<string, string>>,
    onLine?: (line: string) => void,
  ): Host {
    const home = `${PRIVATE_DIRECTORY}/${name}`;
    Deno.mkdirSync(home);
    for (const [file, text] of Object.entries(files)) Deno.writeTextFileSync(`${home}/${file}`, text, { mode: 0o700 });
    const commandPrefix = [...addMachine(address), "env", "-C", home, `NODE=${name}`, `ADDRESS=${address}`];
    const process = new SupervisedProcess({
      name,
      command: () => [...commandPrefix, "sh", "-c", `exec env ${command}`],
      onLine,
      onErrorLine: (line) => {
        this.#log(`${name}: ${line}`);
        return false;
      },
    });
    this.processes.push(process);
    process.start();
    return { address, process };
  }
}

/** Repeats a GET until its response has a status. */
export function waitForStatus(url: string, status: number): Promise<void> {
  return until(`status ${status} of ${url}`, async () => {
    const response = await fetch(url, { signal: AbortSignal.timeout(2000) }).catch(() => undefined);
    await response?.body?.cancel();
    if (response?.status !== status) await sleep(50);
    return response?.status === status;
  });
}

async function fetchReport<Report>(node: Host, path: string): Promise<Report> {
  return await (await fetch(`http://${node.address}:8222/${path}`)).json();
}

/** Returns the text of a file of the example, under its name. A script gets the `ollie` of this checkout. */
function readExample(name: string): Record<string, string> {
  return { [name]: Deno.readTextFileSync(new URL(name, EXAMPLE)).replace("exec ollie", `exec ${OLLIE_IN_SHELL}`) };
}
