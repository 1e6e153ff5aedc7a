/**
 * Lets Jest load Ollie in a CommonJS project, such as one on NestJS. Copy this file into that project.
 *
 *     npm install --save-dev ts-jest @swc/core @swc/jest
 *
 * Jest has its own `require`, which cannot load an ES module, so this converts the package and its router. If your
 * tests are ES modules, run Jest with NODE_OPTIONS=--experimental-vm-modules instead.
 */
module.exports = {
  transform: { "\\.ts$": "ts-jest", "\\.js$": "@swc/jest" },
  transformIgnorePatterns: ["/node_modules/(?!@ollie/|hono/)"],
};
