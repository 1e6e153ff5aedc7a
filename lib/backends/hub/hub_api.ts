/**
 * A client of a hub's HTTP API, which manages work groups and delayed events.
 *
 * @module
 */
import { BusError, classifyHttpStatus } from "../../platform/errors/bus_error.ts";
import { errorReason } from "../../platform/runtime/errors.ts";
import { formatHttpRefusal, type HubResponse } from "./http_request.ts";
import type { Transport } from "./transport.ts";

/** The requests to one hub about one subject. Each failure is a {@linkcode BusError}. */
export class HubApi {
  readonly #transport: Transport;
  readonly #subject: string;

  /** @param subject Errors name it, for example `work groups`. */
  constructor(transport: Transport, subject: string) {
    this.#transport = transport;
    this.#subject = subject;
  }

  /** Sends a request, and parses its response. */
  async requestJson<Result>(method: string, path: string, body?: string): Promise<Result> {
    return this.parse(this.#checkStatus(await this.#request(method, path, body)));
  }

  /** Sends a request. Returns `undefined` if the hub responds with 404. */
  async requestOptional(method: string, path: string): Promise<HubResponse | undefined> {
    const response = await this.#request(method, path);
    return response.status === 404 ? undefined : this.#checkStatus(response);
  }

  /** Sends a request, and returns its status: one of success, or one of the `expected` others. */
  async requestStatus(method: string, path: string, body: string, expected: readonly number[]): Promise<number> {
    const response = await this.#request(method, path, body);
    return expected.includes(response.status) ? response.status : this.#checkStatus(response).status;
  }

  /** Parses a response. A hub responds with the types of its bus, and without a body for `void`. */
  parse<Result>({ text }: HubResponse): Result {
    const { name } = this.#transport;
    try {
      return text === "" ? undefined as Result : JSON.parse(text);
    } catch (error) {
      throw new BusError("failed", `${name} has answered with a text that is not JSON, so it is not a hub`, {
        cause: error,
      });
    }
  }

  async #request(method: string, path: string, body?: string): Promise<HubResponse> {
    const errorPrefix = `cannot ask ${this.#transport.name} for its ${this.#subject}`;
    await this.#transport.tokens?.refresh();
    let response;
    try {
      response = await this.#transport.request?.(method, path, body);
    } catch (error) {
      const reason = await this.#transport.explainRequest?.(error) ?? errorReason(error);
      throw new BusError("unavailable", `${errorPrefix}: ${reason}`, { cause: error });
    }
    if (response === undefined) throw new BusError("unsupported", `${errorPrefix}: use the hub's URL`);
    return response;
  }

  #checkStatus(response: HubResponse): HubResponse {
    if (response.status >= 200 && response.status <= 299) return response;
    throw new BusError(
      response.code ?? classifyHttpStatus(response.status),
      `${this.#transport.name}: ${formatHttpRefusal(response)}`,
    );
  }
}
