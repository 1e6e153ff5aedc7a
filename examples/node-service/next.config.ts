/**
 * Keeps Ollie out of the bundles of Next.js. With several copies of it, `instanceof BusError` would fail in a route.
 */
export default { serverExternalPackages: ["@ollie/ollie"] };
