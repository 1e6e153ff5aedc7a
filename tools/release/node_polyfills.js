/**
 * `DisposableStack` and `AsyncDisposableStack`, which Node 22 lacks. The modules of the npm package import them from
 * here, so the globals of a service do not change. core-js has both, but its install script makes Deno print a warning
 * in each new checkout.
 *
 * @module
 */

class Stack {
  /** The functions that dispose of the resources, oldest first; `undefined` once the stack is disposed. */
  #callbacks = [];

  get disposed() {
    return this.#callbacks === undefined;
  }

  defer(callback) {
    if (this.disposed) throw new ReferenceError("cannot add a resource to a stack: the stack is disposed");
    this.#callbacks.push(callback);
  }

  adopt(value, callback) {
    this.defer(() => callback(value));
    return value;
  }

  move() {
    if (this.disposed) throw new ReferenceError("cannot move the resources of a stack: the stack is disposed");
    const other = new this.constructor();
    other.#callbacks = this.takeCallbacks();
    return other;
  }

  takeCallbacks() {
    const callbacks = this.#callbacks ?? [];
    this.#callbacks = undefined;
    return callbacks;
  }
}

/** Throws the errors of a disposal as `using` does: each one suppresses those before it. */
function throwErrors(errors) {
  if (errors.length === 0) return;
  throw errors.reduce((suppressed, error) => {
    return Object.assign(new Error("an error was suppressed during disposal"), {
      name: "SuppressedError",
      error,
      suppressed,
    });
  });
}

class SyncStack extends Stack {
  use(value) {
    if (value !== undefined && value !== null) this.defer(value[Symbol.dispose].bind(value));
    return value;
  }

  dispose() {
    const errors = [];
    for (const callback of this.takeCallbacks().reverse()) {
      try {
        callback();
      } catch (error) {
        errors.push(error);
      }
    }
    throwErrors(errors);
  }

  [Symbol.dispose]() {
    this.dispose();
  }
}

class AsyncStack extends Stack {
  use(value) {
    if (value === undefined || value === null) return value;
    this.defer((value[Symbol.asyncDispose] ?? value[Symbol.dispose]).bind(value));
    return value;
  }

  async disposeAsync() {
    const errors = [];
    for (const callback of this.takeCallbacks().reverse()) {
      try {
        await callback();
      } catch (error) {
        errors.push(error);
      }
    }
    throwErrors(errors);
  }

  [Symbol.asyncDispose]() {
    return this.disposeAsync();
  }
}

export const DisposableStack = globalThis.DisposableStack ?? SyncStack;
export const AsyncDisposableStack = globalThis.AsyncDisposableStack ?? AsyncStack;
