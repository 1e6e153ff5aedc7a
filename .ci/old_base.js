/** Lets a server start on the base of Deno 2.4, which refuses a Unix socket among the network permissions of a worker. */
globalThis.Worker = class extends Worker {
  constructor(module, options) {
    const { permissions } = options.deno;
    permissions.net = permissions.net.filter((scope) => !scope.startsWith("unix:"));
    super(module, options);
  }
};
