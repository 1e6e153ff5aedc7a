/**
 * The standard functions and symbols that the client uses, and that the oldest supported browsers lack. Each bundle for
 * browsers begins with this module. The page shares them, so each one must implement all of its standard.
 *
 * @module
 */

/** With the flag `u`, this does not match the halves of a pair. */
const LONE_SURROGATES = /[\ud800-\udfff]/gu;

function addMissing(owner, members) {
  for (const [name, value] of Object.entries(members)) {
    if (owner[name] === undefined) Object.defineProperty(owner, name, { value, writable: true, configurable: true });
  }
}

addMissing(Promise, {
  withResolvers() {
    let resolve, reject;
    const promise = new this((...resolvers) => [resolve, reject] = resolvers);
    return { promise, resolve, reject };
  },
});

addMissing(String.prototype, {
  isWellFormed() {
    return `${this}`.search(LONE_SURROGATES) === -1;
  },
  toWellFormed() {
    return `${this}`.replace(LONE_SURROGATES, "\ufffd");
  },
});

// esbuild and Babel fall back to these symbols when they compile `using`.
addMissing(Symbol, { dispose: Symbol.for("Symbol.dispose"), asyncDispose: Symbol.for("Symbol.asyncDispose") });
