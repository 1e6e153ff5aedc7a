/** The rows that help a user to choose. docs/benchmarks.md shows them, copied from the page with all figures. */
import { readSection, replaceSection } from "./report.ts";

/** A row's part, its label there, the start of its peer's name, and a label that is clear without its table. */
type Choice = readonly [part: string, label: string, peer: string, shownLabel: string];

/** The chosen rows, by section of docs/benchmarks.md. */
const SELECTION: Readonly<Record<string, readonly Choice[]>> = {
  events: [
    ["application", "events at full load", "JetStream", "events at full load"],
    ["application", "events at full load", "Redis", "events at full load"],
    ["application", "events at full load, on a directory", "Redis", "the same on a directory"],
    ["application", "latency at 1,000 a second, median", "Redis", "latency at 1,000 a second, median"],
    ["application", "latency at 1,000 a second, 99th percentile", "Redis", "the same, 99th percentile"],
    ["application", "peak memory", "Redis", "peak memory"],
  ],
  scripts: [
    ["directory", "`ollie pub`, one event", "shell pipeline", "`ollie pub`, one event"],
    ["directory", "`ollie pub --lines`, events", "write", "`ollie pub --lines`, events"],
    ["directory", "from `publish` to `ollie sub`, median", "`inotifywait`", "from a publish to `ollie sub`, median"],
    ["directory", "`ollie sub -m` replays 100,000 events", "`ls`", "`ollie sub` replays a directory"],
    ["sqlite", "`ollie sub` replays 200,000 events", "a directory", "`ollie sub` replays a SQLite bus"],
    ["sqlite", "disk for an event", "a directory", "disk for an event in a SQLite bus"],
  ],
  jobs: [
    ["work", "jobs through a hub, 1 at a time", "BullMQ", "jobs through a hub, 1 at a time"],
    ["work", "jobs through a hub, 64 at a time", "BullMQ", "jobs through a hub, 64 at a time"],
    ["batches", "200,000 rows of 50 bytes, inside Node", "BullMQ", "200,000 jobs in batches, inside Node"],
    ["persistent", "50 bytes, one at a time", "Celery", "a Python function as a worker"],
    ["persistent", "50 bytes, one at a time", "huey", "a Python function as a worker"],
    ["work", "the same with `--no-sync`", "`xargs", "commands through `ollie work -j 2 --no-sync`"],
  ],
  clients: [
    ["hub", "`ws`: deliveries to 1,000 subscribers", "nats-server", "WebSocket: deliveries to 1,000 subscribers"],
    ["ninep", "reads, 32 at a time", "server in Go", "9P: reads, 32 at a time"],
    [
      "mqtt",
      "deliveries with QoS 1 to 1,000 devices with persistent sessions",
      "mosquitto",
      "MQTT: deliveries to 1,000 devices",
    ],
    ["mqtt", "memory for 1,000 devices with 10 filters each", "mosquitto", "MQTT: memory for 1,000 devices"],
    ["home", "a hub on a SQLite bus: CPU", "ntfy", "CPU at one event a second"],
    ["start", "a hub on a SQLite bus", "JetStream", "the start of a server"],
  ],
};

/**
 * Returns the short page with the current figures of the chosen rows, and with the setup of their run.
 *
 * @param allFigures the text of docs/benchmarks-all.md
 * @throws {Error} If that page lacks a chosen row.
 */
export function updateSelection(page: string, allFigures: string): string {
  for (const [section, choices] of Object.entries(SELECTION)) {
    const rows = choices.map((choice) => copyRow(allFigures, choice));
    const table = ["| what | Ollie | against | ratio |", "| --- | --: | --- | --: |", ...rows].join("\n");
    page = replaceSection(page, section, table);
  }
  return replaceSection(page, "setup", readSection(allFigures, "setup"));
}

function copyRow(allFigures: string, [part, label, peer, shownLabel]: Choice): string {
  const row = readSection(allFigures, part).split("\n")
    .map((line) => line.split("|").slice(1, -1).map((cell) => cell.trim()))
    .find(([what, , against]) => what === label && against.startsWith(peer));
  if (row === undefined) throw new Error(`cannot find "${label}" against ${peer} in ${part}; update selection.ts`);
  return `| ${row.with(0, shownLabel).join(" | ")} |`;
}
