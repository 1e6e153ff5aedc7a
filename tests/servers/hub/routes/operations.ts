/** Lists the routes of a server. */
import { Hono } from "../../../../lib/servers/http/hono.ts";

interface Operation {
  readonly operationId: string;
  readonly parameters?: readonly { readonly name: string; readonly description?: string }[];
  readonly security: readonly unknown[];
}

/** Returns the operations in the document of a hub. */
export async function fetchOperations(url: string) {
  const document: { paths: Record<string, Record<string, Operation>> } = await (await fetch(`${url}/openapi.json`))
    .json();
  return Object.entries(document.paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, operation]) => ({ ...operation, path, method: method.toUpperCase() }))
  );
}

/** Records the routes that any Hono app gets, in the notation of OpenAPI. Middleware and fallbacks are not routes. */
export function recordRoutes(): { readonly routes: string[] } & Disposable {
  const routes: string[] = [];
  const prototype = Object.getPrototypeOf(new Hono().router);
  const { add } = prototype;
  prototype.add = function (method: string, path: string, handler: unknown) {
    if (method !== "ALL" && path !== "/*") routes.push(`${method} ${path.replace(/:(\w+)(\{.*?\})?/g, "{$1}")}`);
    add.call(this, method, path, handler);
  };
  return { routes, [Symbol.dispose]: () => prototype.add = add };
}
