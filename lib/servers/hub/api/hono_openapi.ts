/**
 * The parts of the libraries that turn schemas into an OpenAPI document. Only this module names their releases.
 *
 * @module
 */
export { toJsonSchema } from "npm:@valibot/to-json-schema@^1.8.1";
export {
  describeRoute,
  type DescribeRouteOptions,
  generateSpecs,
  loadVendor,
  resolver,
  validator,
} from "npm:hono-openapi@^1.6.0";
