/**
 * Answers the `__history` requests of one client. It reads one page at a time, no faster than the client reads.
 *
 * @module
 */
import { estimateQueuedBytes } from "../../../core/bus/subscription/subscription.ts";
import { checkFilter } from "../../../core/filter/filter.ts";
import { SingleFlight } from "../../../platform/async/single_flight.ts";
import { EnvelopeError } from "../../../protocols/hub/envelope.ts";
import { readFields } from "../../../protocols/hub/message.ts";
import { parseBefore } from "../../../protocols/hub/subscribe_request.ts";
import { DEFAULT_PAGE_EVENTS, type HistoryQuery, MAX_PAGE_EVENTS, readHistoryPage } from "../../shared/history.ts";
import type { HubContext } from "../context.ts";
import type { ClientSession } from "./session.ts";

/** Maximum number of unanswered requests of a client. */
const MAX_PENDING_REQUESTS = 1000;

/** A `__history`. */
interface HistoryRequest extends Pick<HistoryQuery, "before" | "limit"> {
  readonly topic: string;
}

/** The requests of one client for pages. */
export class SessionHistory {
  readonly #session: ClientSession;
  readonly #context: HubContext;
  readonly #closeController = new AbortController();
  readonly #answers = new SingleFlight();
  #pendingCount = 0;

  constructor(session: ClientSession, context: HubContext) {
    this.#session = session;
    this.#context = context;
  }

  /**
   * Queues a request.
   *
   * @throws {EnvelopeError} If the request is invalid or forbidden, or too many are queued.
   * @throws {FilterError} If the request's filter is invalid.
   */
  add(payload: unknown, ref: unknown): void {
    const request = parseHistoryRequest(payload);
    this.#session.checkMaySubscribe(request.topic);
    if (this.#pendingCount === MAX_PENDING_REQUESTS) {
      throw new EnvelopeError(`a connection may have at most ${MAX_PENDING_REQUESTS} pending history requests`, {
        code: "overloaded",
      });
    }
    this.#pendingCount++;
    const releaseRequest = this.#session.reserveRequest("queued", request, ref);
    this.#answers.runExclusive(() => this.#answer(request, ref)).finally(() => {
      this.#pendingCount--;
      releaseRequest();
    });
  }

  /** Cancels the requests, once the session has closed. */
  close(): void {
    this.#closeController.abort();
  }

  async #answer({ topic, before, limit }: HistoryRequest, ref: unknown): Promise<void> {
    const session = this.#session;
    const { signal } = this.#closeController;
    const mayReceive = (topic: string, payload: Uint8Array | "lost") => session.visitor.mayRead(topic, payload);
    await session.waitForCapacity();
    if (signal.aborted) return;
    try {
      const page = await readHistoryPage(this.#context.bus, { filters: [topic], before, limit, mayReceive, signal });
      await session.waitForCapacity(page.events.reduce((sum, event) => sum + estimateQueuedBytes(event), 0));
      // The permissions may have changed meanwhile.
      session.checkMaySubscribe(topic);
      const events = page.events.filter((event) => mayReceive(event.topic, event.payload));
      session.deliverPage({ ...page, events }, ref);
    } catch (error) {
      if (!signal.aborted) session.sendFailure(error, topic, ref);
    }
  }
}

function parseHistoryRequest(payload: unknown): HistoryRequest {
  const { topic, before, limit = DEFAULT_PAGE_EVENTS } = readFields<"__history">(payload);
  if (typeof topic !== "string") throw new EnvelopeError('its payload needs a "topic", which is a filter');
  checkFilter(topic);
  if (typeof limit !== "number" || !Number.isInteger(limit) || limit < 1 || limit > MAX_PAGE_EVENTS) {
    throw new EnvelopeError(`"limit" takes a number of events from 1 to ${MAX_PAGE_EVENTS}`);
  }
  return { topic, before: parseBefore(before), limit };
}
