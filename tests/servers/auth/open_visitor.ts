/** A client for the tests of single parts of a server. */
import { ClientLimiter } from "../../../lib/servers/auth/limiter.ts";
import { Visitor } from "../../../lib/servers/auth/visitor.ts";
import type { Bus } from "../../../mod.ts";

/** Returns a client of a server without tokens. */
export function createOpenVisitor(bus: Bus): Visitor {
  return new Visitor({ bus, limiter: new ClientLimiter(), access: undefined });
}
