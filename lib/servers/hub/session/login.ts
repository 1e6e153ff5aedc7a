/**
 * The login of one connection: waits for its first permissions, reports the client to the hub's caller, and closes the
 * connection when its permissions expire.
 *
 * @module
 */
import { waitAtMost } from "../../../platform/async/timers.ts";
import { type BusError, createPublicError } from "../../../platform/errors/bus_error.ts";
import { RESPONSE_TIMEOUT_MS } from "../../../platform/network/response_timeout.ts";
import { runGuarded } from "../../../platform/runtime/callbacks.ts";
import { errorStack } from "../../../platform/runtime/errors.ts";
import {
  type Access,
  createLoginFailure,
  hasExpired,
  NO_ACCESS,
  validateAccess,
  watchExpiry,
} from "../../auth/access.ts";
import type { HubContext } from "../context.ts";
import type { ClientSession } from "./session.ts";

/** The login of one client. */
export class SessionLogin {
  /** Whether `onConnect` has reported the client. */
  isReported = false;
  /** Ends the wait for a login, which then counts as failed. */
  cancelWait: (() => void) | undefined;
  readonly #session: ClientSession;
  readonly #context: HubContext;
  readonly #revoke: (error: BusError) => void;
  #unwatchExpiry: (() => void) | undefined;
  #isClosed = false;

  /** @param revoke closes the connection, and drops its messages */
  constructor(session: ClientSession, context: HubContext, revoke: (error: BusError) => void) {
    this.#session = session;
    this.#context = context;
    this.#revoke = revoke;
  }

  /** Waits for the result of a program's login, and then admits or disconnects the client. */
  async waitFor(login: PromiseLike<unknown>): Promise<void> {
    const { promise: cancelled, resolve } = Promise.withResolvers<void>();
    this.cancelWait = resolve;
    const { log } = this.#context.options;
    let access: Access | undefined;
    const settled = Promise.resolve(login)
      .then((result) => {
        // Unlike a rejection, a wrong result would be the same at a retry.
        access = runGuarded(log, () => validateAccess(result, "the result of a login")) ?? NO_ACCESS;
      })
      .catch((error) => log(`a login failed: ${errorStack(error)}`));
    await waitAtMost(RESPONSE_TIMEOUT_MS, Promise.race([settled, cancelled]));
    if (access === undefined || this.#isClosed) return this.#revoke(createLoginFailure());
    const { visitor } = this.#session;
    // A call of `changeAccess` during the login is newer than its result, but does not overrule a refusal.
    if (visitor.access === NO_ACCESS || isRefusal(access)) visitor.setAccess(access);
    this.admit();
  }

  /** Admits the client with its present permissions, or refuses it. */
  admit(): void {
    const { access } = this.#session.visitor;
    if (access !== undefined) {
      if (isRefusal(access)) {
        this.#session.sendRefusal();
        return this.#revoke(createPublicError("forbidden", "the login was refused"));
      }
      this.setAccess(access);
    }
    this.isReported = this.#session.isOpen;
    if (this.isReported) this.#context.options.onConnect?.(this.#session);
  }

  /** Gives the client permissions until they expire. */
  setAccess(access: Access): void {
    this.#session.visitor.setAccess(access);
    this.#unwatchExpiry?.();
    this.#unwatchExpiry = watchExpiry(access, this.#revoke);
  }

  /** Stops the timers, once the client has left and none of its messages waits. */
  close(): void {
    this.#isClosed = true;
    this.cancelWait?.();
    this.#unwatchExpiry?.();
  }
}

function isRefusal(access: Access): boolean {
  return access === NO_ACCESS || hasExpired(access);
}
