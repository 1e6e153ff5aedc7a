/**
 * The keys of a bus in Redis. All are in one slot of a cluster, since the text in braces determines the slot.
 *
 * @module
 */

/** The keys of one bus. */
export class StreamKeys {
  /** The stream. */
  readonly stream: string;
  /** A hash with the id of the last event of each topic. */
  readonly latest: string;
  /** A hash with the retained event of each topic. */
  readonly retained: string;
  /** Prefix of the hashes with the receipts of idempotency keys and producers. */
  readonly deduplicationPrefix: string;
  /** The number of the format. */
  readonly format: string;
  /** The identity of the bus. */
  readonly identity: string;
  /** A key that never exists, for checking that the server accepts writes, and that its slot is not moving. */
  readonly probe: string;

  constructor(stream: string) {
    this.stream = stream;
    this.latest = `{${stream}}:latest`;
    this.retained = `{${stream}}:retained`;
    this.format = `{${stream}}:format`;
    this.identity = `{${stream}}:identity`;
    this.probe = `{${stream}}:probe`;
    this.deduplicationPrefix = `{${stream}}:name:`;
  }

  /** Returns the key for the last batch of a publisher. */
  formatBatchKey(name: string): string {
    return `{${this.stream}}:publisher:${name}`;
  }
}
