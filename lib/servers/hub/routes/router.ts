/**
 * Binds the operations of the API to their handlers, and serves the OpenAPI document of exactly these operations.
 *
 * @module
 */
import { HttpError } from "../../../platform/network/http_error.ts";
import { addRoute, type App, type AppContext, createUncachedResponse } from "../../http/app.ts";
import { createJsonResponse } from "../../http/json_response.ts";
import { GET_DOCUMENT } from "../api/hub.ts";
import { type Input, type Operation, parseInput, type QueryParameters } from "../api/operation.ts";
import type { Output } from "../api/schemas.ts";
import type { GenericSchema } from "../api/valibot.ts";
import type { TextSocket } from "../transports/socket.ts";
import type { RequestContext } from "./stream.ts";

/** A request to the hub. */
export type Context = AppContext<TextSocket>;

type Reply = Response | Promise<Response>;

type Forms = Input<typeof GET_DOCUMENT>["query"]["forms"];

/** The routes of a hub. */
export class Router {
  readonly #authenticate: (context: Context) => Promise<RequestContext>;
  readonly #handlers = new Map<Operation, (context: Context) => Reply>();
  readonly #documents: Partial<Record<Forms, Promise<Uint8Array>>> = {};

  /** @param authenticate finds the client of a request, and rejects to refuse it */
  constructor(authenticate: (context: Context) => Promise<RequestContext>) {
    this.#authenticate = authenticate;
  }

  /** Adds an operation. The router checks the token first, and then the parameters. */
  add<Op extends Operation>(operation: Op, handle: (context: RequestContext, input: Input<Op>) => Reply): void {
    this.addUnauthenticated(operation, async (context, parse) => handle(await this.#authenticate(context), parse()));
  }

  /** Adds an operation that needs no token, or whose handler checks the token before it calls `parse`. */
  addUnauthenticated<Op extends Operation>(
    operation: Op,
    handle: (context: Context, parse: (query?: QueryParameters) => Input<Op>) => Reply,
  ): void {
    this.#handlers.set(
      operation,
      (context) => handle(context, (query) => parseInput(operation, context.req.raw, context.req.param(), query)),
    );
  }

  /** Adds the operations and their document to an app. If two paths match a request, the earlier one gets it. */
  mount(app: App<TextSocket>): void {
    this.addUnauthenticated(GET_DOCUMENT, async (_, parse) => {
      const { forms } = parse().query;
      const document = this.#documents[forms] ??= this.#generateDocument(forms);
      return createUncachedResponse(await document, "application/json");
    });
    const routesByPath = Map.groupBy(this.#handlers, ([{ path }]) => path);
    for (const [path, routes] of routesByPath) {
      addRoute(app, path, Object.fromEntries(routes.map(([{ method }, handle]) => [method, handle])));
    }
    for (const path of routesByPath.keys()) refuseMissingName(app, path);
  }

  async #generateDocument(forms: Forms): Promise<Uint8Array> {
    const { generateDocument } = await import("../api/document.ts");
    const operations = [...this.#handlers.keys()].map((all) => forms === "all" ? all : { ...all, ...all.plain });
    return new TextEncoder().encode(generateDocument(operations));
  }
}

/**
 * Answers 400 to a path that ends before the topic or filter of a route, since 404 would mean that there is no event.
 * An earlier route with that path, such as `/pub`, keeps its requests.
 */
function refuseMissingName(app: App<TextSocket>, path: string): void {
  const [, base, name] = /^(.+)\/:(\w+)\{\.\*\}$/.exec(path) ?? [];
  if (base === undefined) return;
  app.all(base, () => {
    throw new HttpError(400, `the ${name} is missing; write ${base}/${name.toUpperCase()}`);
  });
}

/** Returns a response of JSON. The type argument is the schema that the document promises for it. */
export const createTypedResponse: <Schema extends GenericSchema = never>(
  value: Output<Schema> | readonly Output<Schema>[],
) => Response = createJsonResponse;
