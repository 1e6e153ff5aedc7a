/**
 * The parts of the library `jose` that Ollie uses, to check JSON Web Tokens. Only this module names its release, and
 * only a hub with `--jwks` loads it.
 *
 * @module
 */
export { createLocalJWKSet, createRemoteJWKSet, customFetch, errors, jwtVerify } from "npm:jose@~6.3.1";
export type { JSONWebKeySet, JWTPayload, JWTVerifyGetKey } from "npm:jose@~6.3.1";
