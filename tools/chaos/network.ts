/** Machines on one switch, as network namespaces of Linux. All of it ends with the process that has made it. */

/** An Ethernet address that no machine has. Frames to it vanish without an error, as in a real partition. */
const UNUSED_MAC = "02:00:00:00:00:00";

/**
 * Prefix for a command that may call {@linkcode createSwitch}. When the command or its parent exits, the kernel
 * removes its processes, its network and its mounts.
 */
export const UNSHARE_PREFIX = "setpriv --pdeathsig KILL unshare --net --pid --mount-proc --kill-child".split(" ");

/** A directory in memory that only these machines see. `ip netns` keeps its names there. */
export const PRIVATE_DIRECTORY = "/run";

/** Creates the switch, and connects this process to it at an IP address. */
export function createSwitch(address: string): void {
  run(`mount -t tmpfs machines ${PRIVATE_DIRECTORY}`);
  run("ip link add name switch address 02:00:00:00:00:01 type bridge");
  run(`ip address add ${address}/24 dev switch`);
  for (const device of ["lo", "switch"]) run(`ip link set ${device} up`);
}

/** Adds a machine with an IP address, and returns the prefix for a command that runs on it. */
export function addMachine(address: string): string[] {
  run(`ip netns add ${address}`);
  run(`ip link add name to${address} type veth peer name eth0 netns ${address}`);
  run(`ip link set to${address} master switch up`);
  run(`ip -n ${address} address add ${address}/24 dev eth0`);
  for (const device of ["lo", "eth0"]) run(`ip -n ${address} link set ${device} up`);
  return ["ip", "netns", "exec", address];
}

/** Drops all packets between one machine and some others, until the result is disposed. */
export function partition(address: string, others: readonly string[]): Disposable {
  const repairs = new DisposableStack();
  for (const [from, to] of others.flatMap((other) => [[address, other], [other, address]])) {
    run(`ip -n ${from} neighbour replace ${to} lladdr ${UNUSED_MAC} dev eth0`);
    repairs.defer(() => run(`ip -n ${from} neighbour delete ${to} dev eth0`));
  }
  return repairs;
}

function run(command: string): void {
  const [program, ...args] = command.split(" ");
  const { success, stderr } = new Deno.Command(program, { args }).outputSync();
  if (!success) throw new Error(`cannot run ${command}: ${new TextDecoder().decode(stderr)}`);
}
