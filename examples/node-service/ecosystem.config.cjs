/**
 * Runs two instances of the service under PM2. They share the bus, and each job goes to one of them.
 *
 *     pm2 start ecosystem.config.cjs
 *     pm2 reload shop
 */
module.exports = {
  apps: [{
    name: "shop",
    script: "server.ts",
    interpreter: "node",
    exec_mode: "cluster",
    instances: 2,
    // A reload stops an old instance once the new one has sent "ready", or after listen_timeout.
    wait_ready: true,
    // By default, PM2 kills a process 1.6 seconds after SIGINT. A killed worker has failed its attempts, so a few
    // reloads can leave a long job dead. Allow closeTimeoutMs, plus ten seconds for open requests and for closing.
    kill_timeout: 20_000,
  }],
};
