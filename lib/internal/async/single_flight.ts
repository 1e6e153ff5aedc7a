/**
 * Lists that take long to make, and that many clients can ask for at once, such as a million jobs or ten thousand
 * connections. They are made one after another, and requests that wait for the same one share it.
 *
 * @module
 */

/** The lists that one server makes. */
export class SingleFlight {
  /** Resolves when all lists that were asked for have been made. */
  #made: Promise<unknown> = Promise.resolve();
  /** Lists that have yet to be made. Requests that come until then share them. */
  readonly #waiting = new Map<string, Promise<unknown>>();

  /**
   * Returns a list that is made after this call.
   *
   * @param name of the list; each name belongs to one type of list
   * @param make makes it
   */
  get<List>(name: string, make: () => Promise<List>): Promise<List> {
    const waiting = this.#waiting.get(name);
    // Each name belongs to one type.
    if (waiting !== undefined) return waiting as Promise<List>;
    const list = this.inTurn(() => {
      this.#waiting.delete(name);
      return make();
    });
    this.#waiting.set(name, list);
    return list;
  }

  /**
   * Does some work once all lists are made that were requested before. For example, it writes a list for one client.
   */
  inTurn<Result>(step: () => Promise<Result>): Promise<Result> {
    const done = this.#made.then(step);
    this.#made = done.catch(() => {});
    return done;
  }
}
