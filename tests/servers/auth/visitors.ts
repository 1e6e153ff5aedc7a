/** Clients with given permissions, without a server. */
import type { RawBus } from "../../../lib/backends/mod.ts";
import type { Access } from "../../../lib/servers/auth/access.ts";
import { ClientLimiter } from "../../../lib/servers/auth/limiter.ts";
import { Visitor, type VisitorOptions } from "../../../lib/servers/auth/visitor.ts";
import { ClientRecord, Traffic } from "../../../lib/servers/shared/clients.ts";

interface Options extends Partial<Pick<VisitorOptions, "limiter" | "login" | "link">> {
  readonly address?: string;
}

/** @param access `undefined` for a client of a server without tokens */
export function createVisitor(bus: RawBus, access: Access | undefined, { address, ...options }: Options = {}): Visitor {
  const record = new ClientRecord(new Traffic("http"), address);
  return new Visitor({ bus, access, record, limiter: new ClientLimiter(), ...options });
}
