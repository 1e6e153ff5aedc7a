/** A subscriber that may be killed, and whose output is recorded. */
import { isOfThePast, type Ledger } from "./ledger.ts";
import { Supervised } from "./supervised.ts";

/** A gap that a subscriber reported. */
export interface ReportedGap {
  /** The time of the report, on the clock of `performance.now()`. */
  readonly time: number;
  /** The event before the gap; `undefined` if the subscriber had received none. */
  readonly after: string | undefined;
  /** The last event of the gap. */
  readonly until: string;
}

/** Options of a subscriber. */
export interface SubscriberOptions {
  readonly name: string;
  /**
   * Returns the command for each start.
   *
   * @param position the last id that the process printed, with or without an event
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
  /**
   * Topics of events that are published through that server. They may arrive before others that the server has not
   * found yet.
   */
  readonly overtaking?: readonly string[];
  /** Whether it may be killed, since it can resume from a file or a position. */
  readonly mayBeKilled: boolean;
}

/** The progress of a subscriber at some time. */
interface Progress {
  readonly time: number;
  /** The time at which the newest of its events had appeared. */
  readonly appeared: number;
  /** `findsSince` of its server, or of its own process if it has no server. */
  readonly foundSince: number;
}

/** The text of a gap, which is the same on all interfaces. */
const GAP = /events (?:after ("(?:[^"\\]|\\.)*") and )?up to ("(?:[^"\\]|\\.)*") were removed/;

/** Time between two records of progress, in milliseconds. */
const STEP_MS = 100;

/** Messages that such a process prints in normal operation. */
const EXPECTED = /fetch failed|closed|refused|restart|connect|reset|ending|ended|listening|subscribed/i;

/** A subscriber. */
export class Subscriber {
  readonly process: Supervised;
  readonly options: SubscriberOptions;
  /** Number of deliveries of each event, by its number in the ledger. */
  delivered = new Uint8Array(1 << 16);
  /** When it first received each copied event, by its name. This helps to explain a false gap. */
  readonly copiesReceived = new Map<string, number>();
  /** Number of repeated events: those in flight at a kill, and others. */
  repeatedAtKills = 0;
  doubled = 0;
  readonly gaps: ReportedGap[] = [];
  /** Maximum lateness of an event while no fault delayed it, in milliseconds. */
  latest = 0;
  /** The time since which it must receive events. */
  owedSince: number;
  /** The time at which it last received an event that was new to it. */
  lastDelivery = 0;
  readonly #progress: Progress[] = [];
  readonly #ledger: Ledger;
  readonly #ready = Promise.withResolvers<void>();
  #position: string | undefined;
  /** The number of the last event before a kill, as long as it may be repeated. */
  #atKill: number | undefined;
  #last: number | undefined;

  /**
   * @param options how to run it
   * @param ledger records all events
   */
  constructor(options: SubscriberOptions, ledger: Ledger) {
    this.options = options;
    this.#ledger = ledger;
    this.owedSince = options.fromStart ? -Infinity : Infinity;
    this.process = new Supervised({
      name: options.name,
      command: () => options.command(this.#position),
      onLine: (line) => this.#received(line),
      onComplaint: (line) => this.#gap(line) || EXPECTED.test(line),
    });
  }

  /** Resolves when the subscriber can miss no further event. */
  get ready(): Promise<void> {
    return this.#ready.promise;
  }

  /** Kills it. */
  kill(downFor: number): void {
    this.#atKill = this.#last;
    this.process.kill(downFor);
  }

  /** Returns the number of deliveries of an event. */
  timesDelivered(number: number): number {
    return this.delivered[number] ?? 0;
  }

  /** How long ago its latest event was published, in milliseconds. */
  get lag(): number {
    return performance.now() - (this.#progress.at(-1)?.appeared ?? 0);
  }

  /** Returns its progress when it first received an event that appeared after a time; `undefined` if it has not. */
  progressAfter(appeared: number): Progress | undefined {
    let [low, high] = [0, this.#progress.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.#progress[middle].appeared > appeared) high = middle;
      else low = middle + 1;
    }
    return this.#progress[low];
  }

  #received(line: string): void {
    const { id, gap, position, error } = JSON.parse(line);
    if (error === undefined) this.#begin();
    // An error that is not a gap may mean that the subscriber could not resume.
    for (const reason of [gap, error]) if (reason !== undefined) this.process.logLine(reason);
    if (typeof id === "string") this.#deliver(id);
    const last = position ?? id;
    if (typeof last === "string") this.#position = last;
  }

  #begin(): void {
    if (this.owedSince === Infinity) this.owedSince = performance.now();
    this.#ready.resolve();
  }

  #deliver(id: string): void {
    const number = this.#ledger.note(id);
    this.#last = number;
    if (number >= this.delivered.length) {
      const larger = new Uint8Array(2 * (number + 1));
      larger.set(this.delivered);
      this.delivered = larger;
    }
    const now = performance.now();
    if (this.delivered[number] > 0) {
      if (number === this.#atKill) this.repeatedAtKills++;
      else this.doubled++;
    } else {
      this.lastDelivery = now;
      if (isOfThePast(this.#ledger.events[number])) this.copiesReceived.set(id, now);
      const { server } = this.options;
      // The subscriber could not have received it before this time.
      const since = Math.max(
        this.#ledger.events[number].appeared,
        this.process.upSince ?? now,
        server === undefined ? 0 : server.upSince ?? now,
      );
      this.latest = Math.max(this.latest, now - since);
    }
    this.delivered[number] = Math.min(255, this.delivered[number] + 1);
    this.#atKill = undefined;
    const event = this.#ledger.events[number];
    const { appeared, isAcknowledged, topic } = event;
    // The time at which an unacknowledged event appeared is unknown.
    if (!isAcknowledged || this.options.overtaking?.includes(topic)) return;
    const { process, options: { server } } = this;
    // A client may still print events from before its server was restarted.
    if (server === undefined || appeared > (server.upSince ?? now)) (server ?? process).findsSince ??= now;
    // A subscriber that resumes receives files with old names first. It has yet to receive others that appeared before them.
    if (isOfThePast(event)) return;
    if (appeared > (this.#progress.at(-1)?.appeared ?? -Infinity) + STEP_MS) {
      this.#progress.push({ time: now, appeared, foundSince: (server ?? process).findsSince ?? now });
    }
  }

  /** Records a gap, if a line reports one. */
  #gap(line: string): boolean {
    const [, after, until] = GAP.exec(line) ?? [];
    if (until === undefined) return false;
    // An event of a killed publisher may be known only by its removal.
    this.#ledger.note(JSON.parse(until));
    this.gaps.push({
      time: performance.now(),
      after: after === undefined ? undefined : JSON.parse(after),
      until: JSON.parse(until),
    });
    return true;
  }
}
