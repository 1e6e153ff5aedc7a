/** A subscriber that may be killed, and whose output is recorded. */
import type { KnownEvent, Ledger } from "./ledger.ts";
import { Supervised } from "./supervised.ts";

/** A gap that a subscriber reported. */
export interface ReportedGap {
  /** The time of the report, on the clock of `performance.now()`. */
  readonly time: number;
  /** Number of kills of the subscriber before the run that reported it. */
  readonly run: number;
  /** The last event of the gap; `undefined` if the subscriber could not resume. */
  readonly until: KnownEvent | undefined;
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
  readonly wants: (topic: string) => boolean;
  /**
   * Whether it begins with all stored events. Otherwise, it begins with those that appear after it has reported that it
   * is ready.
   */
  readonly fromStart: boolean;
  /** The server that it needs. */
  readonly server?: Supervised;
  /** Whether it may be killed, since it can resume from a file or a position. */
  readonly mayBeKilled: boolean;
}

/** The text of a gap, which is the same on all interfaces. */
const GAP = /up to ("(?:[^"\\]|\\.)*") were removed/;

/** The texts with which a subscriber reports that it could not resume. */
const NO_RESUME = /were removed|position|missed/;

/** Messages that such a process prints in normal operation. */
const EXPECTED = /fetch failed|closed|refused|restart|connect|reset|ending|ended|listening|subscribed/i;

/** A subscriber. */
export class Subscriber {
  readonly process: Supervised;
  readonly options: SubscriberOptions;
  /** When it first received each event. */
  readonly received = new Map<KnownEvent, number>();
  /** The events that it printed last before its kills. Its cursor may lack them. */
  readonly lastBeforeKills = new Set<KnownEvent>();
  /** Number of repeated events: the last ones before kills, and others. */
  repeatedAtKills = 0;
  doubled = 0;
  readonly gaps: ReportedGap[] = [];
  /** Maximum lateness of an event while no fault delayed it, in milliseconds. */
  latest = 0;
  /** The time at which it last received an event that was new to it. */
  lastDelivery = 0;
  /** The time since which it must receive events. */
  #owedSince: number;
  readonly #ledger: Ledger;
  readonly #ready = Promise.withResolvers<void>();
  #position: string | undefined;
  #last: KnownEvent | undefined;
  /** The last event before a kill, as long as it may be repeated. */
  #atKill: KnownEvent | undefined;
  /** Number of kills before the present run. */
  #run = 0;

  /**
   * @param options how to run it
   * @param ledger records all events
   */
  constructor(options: SubscriberOptions, ledger: Ledger) {
    this.options = options;
    this.#ledger = ledger;
    this.#owedSince = options.fromStart ? -Infinity : Infinity;
    this.process = new Supervised({
      name: options.name,
      command: () => this.#restart(),
      onLine: (line) => this.#receive(line),
      onComplaint: (line) => {
        if (!NO_RESUME.test(line)) return EXPECTED.test(line);
        this.#addGap(line);
        return true;
      },
    });
  }

  /** Resolves when the subscriber can miss no further event. */
  get ready(): Promise<void> {
    return this.#ready.promise;
  }

  /** Whether it must receive an event, or report a gap for it. */
  isOwed({ topic, appeared }: KnownEvent): boolean {
    return appeared >= this.#owedSince && this.options.wants(topic);
  }

  /** How long ago its latest event appeared, in milliseconds. */
  get lag(): number {
    return performance.now() - (this.#last?.appeared ?? 0);
  }

  /** Returns the command for the next run. All output of the last one has been read. */
  #restart(): readonly string[] {
    // A subscriber that prints its position with each event has no cursor that could lag.
    if (this.process.kills > this.#run && this.#position === undefined && this.#last !== undefined) {
      this.#atKill = this.#last;
      this.lastBeforeKills.add(this.#last);
    }
    this.#run = this.process.kills;
    return this.options.command(this.#position);
  }

  #receive(line: string): void {
    const { id, gap, position, error } = JSON.parse(line);
    if (error === undefined) this.#begin();
    else this.process.logLine(error);
    if (gap !== undefined) this.#addGap(gap);
    if (typeof id === "string") this.#deliver(this.#ledger.note(id));
    if (typeof position === "string") this.#position = position;
  }

  #begin(): void {
    if (this.#owedSince === Infinity) this.#owedSince = performance.now();
    this.#ready.resolve();
  }

  #deliver(event: KnownEvent): void {
    if (!this.received.has(event)) {
      const now = this.lastDelivery = performance.now();
      this.received.set(event, now);
      const { server } = this.options;
      // The subscriber could not have received it before this time.
      const since = Math.max(
        event.appeared,
        this.process.upSince ?? now,
        server === undefined ? 0 : server.upSince ?? now,
      );
      this.latest = Math.max(this.latest, now - since);
    } else if (event === this.#atKill) this.repeatedAtKills++;
    else this.doubled++;
    this.#last = event;
    this.#atKill = undefined;
  }

  #addGap(text: string): void {
    const [, name] = GAP.exec(text) ?? [];
    // An event of a killed publisher may be known only by its removal.
    const until = name === undefined ? undefined : this.#ledger.note(JSON.parse(name));
    this.gaps.push({ time: performance.now(), run: this.#run, until, text });
  }
}
