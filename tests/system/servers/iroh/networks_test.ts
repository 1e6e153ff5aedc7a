/** A hub and its client on two machines with a wire between them, as network namespaces of Linux. */
import assert from "node:assert/strict";
import { OLLIE, ollie, Running } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/** Two machines, which end with the block. */
class Machines implements Disposable {
  /** The words before a command that runs on each. */
  readonly under: readonly (readonly string[])[];
  readonly #names = ["a", "b"].map((end) => `ollie-${Deno.pid}-${end}`);

  constructor() {
    const [a, b] = this.#names;
    const wires = ["a", "b"].map((end) => `ol${Deno.pid}${end}`);
    for (const name of this.#names) ip("netns", "add", name);
    ip("link", "add", wires[0], "netns", a, "type", "veth", "peer", "name", wires[1], "netns", b);
    for (const [at, name] of this.#names.entries()) {
      ip("-n", name, "address", "add", `10.77.0.${at + 1}/24`, "dev", wires[at]);
      for (const device of ["lo", wires[at]]) ip("-n", name, "link", "set", device, "up");
    }
    this.under = this.#names.map((name) => ["ip", "netns", "exec", name]);
  }

  [Symbol.dispose](): void {
    for (const name of this.#names) ip("netns", "delete", name);
  }
}

function ip(...args: string[]): boolean {
  return new Deno.Command("ip", { args, stdout: "null", stderr: "null" }).outputSync().success;
}

Deno.test({
  name: "a client on another machine uses a hub whose HTTP listens on a loopback address",
}, async () => {
  using directory = temporaryDirectory();
  using machines = new Machines();
  const [own, other] = machines.under;
  const bus = `${directory.path}/bus`;
  await using hub = new Running([...own, ...OLLIE, "hub", "--listen", "127.0.0.1:0", "--iroh", bus]);
  const address = await hub.stdout.next() ?? "";
  const published = await ollie(["pub", "-d", "red", address, "color"], { under: other });
  assert.deepEqual([published.code, published.stderr], [0, ""]);
  const received = await ollie(["sub", "--all", "-f", "text", address], { under: other });
  assert.equal(received.stdout, "color red\n");
});
