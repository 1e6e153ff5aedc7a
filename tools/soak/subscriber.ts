/** A subscriber that may be killed, and whose output is recorded. */
import type { Ledger, LedgerEvent } from "./ledger.ts";
import { SupervisedProcess } from "./supervised.ts";

/** A gap that a subscriber reported. */
export interface ReportedGap {
  /** The time of the report, on the clock of `performance.now()`. */
  readonly time: number;
  /** Number of kills of the subscriber before the run that reported it. */
  readonly run: number;
  /** The last event of the gap; `undefined` if the subscriber could not resume. */
  readonly until: LedgerEvent | undefined;
  readonly text: string;
}

/** Options of a subscriber. */
export interface SubscriberOptions {
  readonly name: string;
  /**
   * Returns the command for each start.
   *
   * @param position the last position that the process printed, if it prints any
   */
  readonly command: (position: string | undefined) => readonly string[];
  /** Returns whether it must receive an event with this topic. */
  readonly matches: (topic: string) => boolean;
  /**
   * Whether the subscriber begins with all stored events. Otherwise, it begins with those that appear after it has
   * reported that it is ready.
   */
  readonly fromStart: boolean;
  /** The server that the subscriber needs. */
  readonly server?: SupervisedProcess;
  /** Whether the subscriber may be killed, since it can resume from a file or a position. */
  readonly mayBeKilled: boolean;
}

/** The text of a gap, which is the same on all interfaces. */
const GAP_PATTERN = /up to ("(?:[^"\\]|\\.)*") were removed/;

/** The texts with which a subscriber reports that it could not resume. */
const RESUME_FAILURE_PATTERN = /were removed|position|missed/;

/** Messages that such a process prints in normal operation. */
const EXPECTED_LOG_PATTERN = /fetch failed|closed|refused|restart|connect|reset|ending|ended|listening|subscribed/i;

/** A subscriber. */
export class Subscriber {
  readonly process: SupervisedProcess;
  readonly options: SubscriberOptions;
  /** When the subscriber first received each event. */
  readonly received = new Map<LedgerEvent, number>();
  /** The events that the subscriber printed last before its kills. Its cursor may lack them. */
  readonly lastBeforeKills = new Set<LedgerEvent>();
  /** Number of repeated events: the last ones before kills, and others. */
  repeatedAtKills = 0;
  duplicates = 0;
  readonly gaps: ReportedGap[] = [];
  /** Maximum latency of an event while no fault delayed it, in milliseconds. */
  maxDelayMs = 0;
  /** The time at which it last received an event that was new to it. */
  lastDelivery = 0;
  /** The time since which it must receive events. */
  #expectedSince: number;
  readonly #ledger: Ledger;
  readonly #ready = Promise.withResolvers<void>();
  #position: string | undefined;
  #last: LedgerEvent | undefined;
  /** The last event before a kill, as long as it may be repeated. */
  #lastBeforeKill: LedgerEvent | undefined;
  /** Number of kills before the present run. */
  #run = 0;

  constructor(options: SubscriberOptions, ledger: Ledger) {
    this.options = options;
    this.#ledger = ledger;
    this.#expectedSince = options.fromStart ? -Infinity : Infinity;
    this.process = new SupervisedProcess({
      name: options.name,
      command: () => this.#prepareRestart(),
      onLine: (line) => this.#receive(line),
      onErrorLine: (line) => {
        if (!RESUME_FAILURE_PATTERN.test(line)) return EXPECTED_LOG_PATTERN.test(line);
        this.#addGap(line);
        return true;
      },
    });
  }

  /** Resolves when the subscriber can miss no further event. */
  get ready(): Promise<void> {
    return this.#ready.promise;
  }

  /** Whether the subscriber must receive an event, or report a gap for it. */
  mustReceive({ topic, appearedAt }: LedgerEvent): boolean {
    return appearedAt >= this.#expectedSince && this.options.matches(topic);
  }

  /** How long ago its latest event appeared, in milliseconds. */
  get lag(): number {
    return performance.now() - (this.#last?.appearedAt ?? 0);
  }

  /** Returns the command for the next run. All output of the last one has been read. */
  #prepareRestart(): readonly string[] {
    // A subscriber that prints its position with each event has no cursor that could lag.
    if (this.process.kills > this.#run && this.#position === undefined && this.#last !== undefined) {
      this.#lastBeforeKill = this.#last;
      this.lastBeforeKills.add(this.#last);
    }
    this.#run = this.process.kills;
    return this.options.command(this.#position);
  }

  #receive(line: string): void {
    const { id, gap, position, error } = JSON.parse(line);
    if (error === undefined) this.#markReady();
    else this.process.logLine(error);
    if (gap !== undefined) this.#addGap(gap);
    if (typeof id === "string") this.#recordDelivery(this.#ledger.record(id));
    if (typeof position === "string") this.#position = position;
  }

  #markReady(): void {
    if (this.#expectedSince === Infinity) this.#expectedSince = performance.now();
    this.#ready.resolve();
  }

  #recordDelivery(event: LedgerEvent): void {
    if (!this.received.has(event)) {
      const now = this.lastDelivery = performance.now();
      this.received.set(event, now);
      const { server } = this.options;
      // The subscriber could not have received it before this time.
      const since = Math.max(
        event.appearedAt,
        this.process.upSince ?? now,
        server === undefined ? 0 : server.upSince ?? now,
      );
      this.maxDelayMs = Math.max(this.maxDelayMs, now - since);
    } else if (event === this.#lastBeforeKill) this.repeatedAtKills++;
    else this.duplicates++;
    this.#last = event;
    this.#lastBeforeKill = undefined;
  }

  #addGap(text: string): void {
    const [, name] = GAP_PATTERN.exec(text) ?? [];
    // An event of a killed publisher may be known only by its removal.
    const until = name === undefined ? undefined : this.#ledger.record(JSON.parse(name));
    this.gaps.push({ time: performance.now(), run: this.#run, until, text });
  }
}
