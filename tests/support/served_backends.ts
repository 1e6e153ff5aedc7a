/** Backends of the conformance suite that clients reach through a server. */
import { type Access, type Backend, connectThrough, hub, ninep } from "../../lib/conformance/backend.ts";

function wrapInServer(name: string, access: Access, backend: Backend): Backend {
  return {
    name: `${name} on ${backend.name}`,
    open: async (stack) => await connectThrough(access, await backend.open(stack), stack),
  };
}

/** Returns a hub that serves another backend. */
export function wrapInHub(backend: Backend): Backend {
  return wrapInServer("a hub", hub, backend);
}

/** Returns a 9P server that serves another backend. */
export function wrapInNinep(backend: Backend): Backend {
  return wrapInServer("a 9P server", ninep, backend);
}
