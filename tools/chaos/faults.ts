/** The faults of a cluster. Each lasts until the cluster has shown the right reaction, however slow the machine is. */
import type { Random } from "../soak/random.ts";
import { type Cluster, type Host, PROXY, waitForStatus } from "./cluster.ts";
import { partition } from "./network.ts";

/** Longer than any fault lasts, in milliseconds. */
const HOUR_MS = 3_600_000;

/** Arguments of a fault injector. */
export interface FaultContext {
  readonly cluster: Cluster;
  readonly random: Random;
  /** Resolves when each client has handled an event that was published after the call. */
  readonly waitForProgress: () => Promise<void>;
}

/** Causes a fault, and repairs it. */
type Fault = (context: FaultContext) => Promise<void>;

/** One fault of each kind, by name. */
export const BASIC_FAULTS: Readonly<Record<string, Fault>> = {
  async "kill a hub and a worker"({ cluster, random, waitForProgress }) {
    using _hub = kill(random.pick(cluster.hubs));
    using _worker = kill(random.pick(cluster.workers));
    await waitForProgress();
  },
  async "cut a hub's node off from its peers"({ cluster, random, waitForProgress }) {
    using _partition = isolate(await cluster.findNode(random.pick(cluster.hubs)), cluster.nodes);
    await waitForProgress();
    await cluster.waitForHubs();
  },
  async "kill two nodes"({ cluster, random }) {
    const survivor = random.pick(cluster.nodes);
    using repairs = new DisposableStack();
    for (const node of cluster.nodes) if (node !== survivor) repairs.use(kill(node));
    await waitForOutage();
  },
  async "pause the leader"({ cluster, waitForProgress }) {
    using _leader = pause(await cluster.findLeader());
    await waitForProgress();
  },
  async "kill the leader"({ cluster, waitForProgress }) {
    using _leader = kill(await cluster.findLeader());
    await waitForProgress();
  },
};

/** All faults, by name. */
export const FAULTS: Readonly<Record<string, Fault>> = {
  ...BASIC_FAULTS,
  async "pause a hub"({ cluster, random, waitForProgress }) {
    using _hub = pause(random.pick(cluster.hubs));
    await waitForProgress();
  },
  async "cut a hub off from all nodes"({ cluster, random, waitForProgress }) {
    using _partition = isolate(random.pick(cluster.hubs), cluster.nodes);
    await waitForProgress();
  },
  async "cut the leader off from its peers"({ cluster, waitForProgress }) {
    using _partition = isolate(await cluster.findLeader(), cluster.nodes);
    await waitForProgress();
  },
  async "pause both followers"({ cluster }) {
    const leader = await cluster.findLeader();
    using repairs = new DisposableStack();
    for (const node of cluster.nodes) if (node !== leader) repairs.use(pause(node));
    await waitForOutage();
  },
  async "kill all nodes"({ cluster }) {
    using repairs = new DisposableStack();
    for (const node of cluster.nodes) repairs.use(kill(node));
    await waitForOutage();
  },
};

function kill({ process }: Host): Disposable {
  process.kill(HOUR_MS);
  return { [Symbol.dispose]: () => process.startNow() };
}

function pause({ process }: Host): Disposable {
  process.pause();
  return { [Symbol.dispose]: () => process.resume() };
}

function isolate(host: Host, nodes: readonly Host[]): Disposable {
  return partition(host.address, nodes.filter((node) => node !== host).map(({ address }) => address));
}

/** Waits until the proxy has taken all hubs out. A hub itself always answers `/healthz` with 200. */
function waitForOutage(): Promise<void> {
  return waitForStatus(`http://${PROXY}/healthz`, 503);
}
