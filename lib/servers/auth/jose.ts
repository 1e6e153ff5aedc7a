/**
 * The parts of the library `jose` that Ollie uses, to check JSON Web Tokens. Only this module names its release, and
 * only a hub that accepts them loads it.
 *
 * @module
 */
export { base64url, createLocalJWKSet, decodeProtectedHeader, errors, jwtVerify } from "npm:jose@~6.3.3";
export type { JSONWebKeySet, JWK, JWSHeaderParameters, JWTPayload } from "npm:jose@~6.3.3";
