/**
 * The parts of GraphQL Yoga that Ollie uses and exports. Only this module names the package's release.
 *
 * WORKAROUND(Deno 2.9.6): `deno doc --lint` refuses the package's declarations, so `deno task check` does not run it on
 * this folder.
 *
 * @module
 */
export { filter, map, pipe, Repeater } from "npm:@graphql-yoga/subscription@^6.0.0";
